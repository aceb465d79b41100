package file_test

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/download"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/pkg"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Files that configure apt or dnf must be written before packages are installed, unless they depend on something that only a package or
// command provides. In this test, "later" names things that do not exist yet.
func TestSettingsOfThePackageManagerComeFirstUnlessTheyNeedPackages(t *testing.T) {
	h, _ := hostWithValidator(t)
	// Manage /etc/apt/old first, so that the next manifest has to remove it.
	if _, err := convergeOnce(t, h, state(wholeFile("/etc/apt/old", ""))); err != nil {
		t.Fatal(err)
	}
	owned, checked := wholeFile("/etc/apt/owned", ""), wholeFile("/etc/apt/checked", "")
	owned.Owner, checked.Validate = "later", "later %s"
	s := stateWithValidate(wholeFile(conf, ""), owned, checked,
		&agentv1.File{Path: "/etc", Source: &agentv1.File_Directory{Directory: true}},
		&agentv1.File{Path: "/etc/dnf/automatic.conf", Source: &agentv1.File_Parts{Parts: &agentv1.Parts{}}},
		wholeFile("/etc/apt/pin", "Pin: version 3.*"),
		wholeFile("/etc/apt/hook", `DPkg::Post-Invoke {"later";};`),
		wholeFile("/etc/apt/signed", "deb [signed-by=/etc/apt/key] http://a b c"),
		wholeFile("/etc/apt/keyless", "Signed-By: /etc/apt/later"),
		wholeFile("/etc/apt/trusted-by-a-command.list", "deb http://a b c"),
	)
	s.Pool.Commands = []*agentv1.Command{{Name: "add-key"}}
	s.Pool.Downloads = []*agentv1.Download{{Path: "/etc/apt/key"}, {Path: "/opt/tool"}}
	ordered, err := converge.Order(slices.Concat(pkg.New(s, h), download.New(s, h), file.New(s, h)))
	if err != nil {
		t.Fatal(err)
	}
	// Only the key, the pin, the source signed by that key and the removal precede the packages. The other files of apt and dnf lack
	// their owner, validate program, file to edit, hook program or signing key.
	want := []string{"download//etc/apt/key", "file//etc/apt/pin", "file//etc/apt/signed", "file//etc/apt/old", "package/all"}
	for i, name := range want {
		if ordered[i].Name() != name {
			t.Errorf("place %d: got %s, want %s", i, ordered[i].Name(), name)
		}
	}
}
