package host

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
)

// `server setup` saves its flags in the service's environment file. Secrets get their own variables, because other users can read a
// process's arguments. In each case, old is the file's previous content and want is its new content, or "" for an error.
func TestServiceSettings(t *testing.T) {
	t.Setenv("PROVISIONR_JOIN_TOKEN", "")
	const prefix = "PROVISIONR_FLAGS='--name=s1 --advertise=a.test "
	for _, tt := range []struct{ name, flags, old, want string }{
		{"lists and maps", "--listen ::1,127.0.0.1 --network-host rack=10.0.0.1", "",
			prefix + "--listen=::1 --listen=127.0.0.1 --network-host=rack=10.0.0.1 --bootstrap'\n"},
		{"bootstrap is saved once", "--bootstrap", "", prefix + "--bootstrap'\n"},
		{"the token is no argument", "--join T --join-address b.test:1", "", prefix + "--join-address=b.test:1'\nPROVISIONR_JOIN_TOKEN='T'\n"},
		{"a target is no argument", "--notify mailto:c@c.test", "PROVISIONR_NOTIFY=old", prefix + "--bootstrap'\nPROVISIONR_NOTIFY='mailto:c@c.test'\n"},
		{"other lines stay", "", "PROVISIONR_FLAGS='--old'\nAWS_PROFILE=prod\nPROVISIONR_JOIN_TOKEN=T", prefix + "--bootstrap'\nAWS_PROFILE=prod\n"},
		{"a quote is refused", "--cluster it's", "", ""},
	} {
		f := &serverFlags{}
		cmd := f.register(&cobra.Command{})
		f.registerFirstStart(cmd)
		if err := cmd.ParseFlags(strings.Fields("--name s1 --advertise a.test " + tt.flags)); err != nil {
			t.Fatal(err)
		}
		if got, err := f.settings(cmd.LocalFlags(), tt.old); got != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("%s: got %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}

// `server setup` must either create a cluster, which is the default, or join one. Asking for both or for neither is an error.
func TestSetupCreatesOrJoins(t *testing.T) {
	t.Setenv("PROVISIONR_JOIN_TOKEN", "")
	const join = " --join T --join-address b.test:1"
	for flags, accepted := range map[string]bool{"": true, "--bootstrap": true, join: true, "--bootstrap" + join: false, "--bootstrap=false": false} {
		f := &serverFlags{}
		cmd := f.register(&cobra.Command{})
		f.registerFirstStart(cmd)
		if err := cmd.ParseFlags(strings.Fields("--name s1 --advertise a.test " + flags)); err != nil {
			t.Fatal(err)
		}
		f.data = t.TempDir()
		if err := f.checkSetup(cmd.LocalFlags(), render.Streams{}); (err == nil) != accepted {
			t.Errorf("%q: got %v, want it accepted: %v", flags, err, accepted)
		}
	}
}
