package systemdunit_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
)

// systemdSays makes systemd remark on the second line of each file.
func systemdSays(commands *hosttest.Commands, remark string) {
	commands.On("systemd-analyze", func(c hosttest.Call) (host.Result, error) {
		words := strings.Fields(c.Line)
		return host.Result{Stderr: []byte("/lib/other.service:2: Unknown key, ignoring.\n" + words[len(words)-1] + ":2: " + remark + "\n")}, nil
	})
}

// The remarks are those of systemd 252.
func TestOnlyLinesWithoutEffectAreRefused(t *testing.T) {
	for _, c := range []struct{ unit, line, remark, want string }{
		{"a.service", "MemoryMax=64MB", "Invalid memory limit '64MB', ignoring: Invalid argument", "line 2, `MemoryMax=64MB`: Invalid memory limit"},
		{"service.d/a.conf", "Capabilities=x", "Support for option Capabilities= has been removed and it is ignored", "has been removed"},
		{"a.service", "ExecStart=a/b", "Neither a valid executable name nor an absolute path: a/b", "Neither"},
		{"a.service", "Environment=A=top secret", "Invalid environment assignment, ignoring: secret", "`Environment=A=[secret k]`: Invalid environment assignment, ignoring\n"},
		{"a@.socket", "Listen=%i", "Unknown key 'Listen' in section [Socket], ignoring.", "Unknown key"},
		{"a@.socket", "ListenStream=%i", "Failed to parse address value in 'i', ignoring: Invalid argument", ""},
		{"a.service", `ExecStart=/a b\.c`, `Ignoring unknown escape sequences: "b\.c"`, ""},
		{"a.service", "MemoryLimit=1G", "Unit uses MemoryLimit=; please use MemoryMax= instead. Support for MemoryLimit= will be removed soon.", ""},
		{"a.service", "User=nobody", "Special user nobody configured, this is not safe!", ""},
		{"a.service.d/README", "a", "Missing '=', ignoring line.", ""},
	} {
		h, commands, _ := hosttest.New(t)
		hosttest.Write(t, h, host.SecretsDir+"/s-k.1", "top secret")
		systemdSays(commands, c.remark)
		f := &conffile.File{Path: systemdunit.Dir + c.unit, Content: []byte(systemdunit.Header + "[Service]\n" + c.line)}
		if err := systemdunit.Vet(t.Context(), &h, "a", f); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error()+"\n", c.want) {
			t.Errorf("%s: got %v, want %q", c.line, err, c.want)
		}
	}
}

func TestFileThatIsInPlaceIsReportedButNotRefused(t *testing.T) {
	h, commands, _ := hosttest.New(t)
	systemdSays(commands, "Missing '=', ignoring line.")
	f := &conffile.File{Path: systemdunit.Dir + "a.service", Content: []byte("[Service]\ntypo\n")}
	hosttest.Write(t, h, f.Path, string(f.Content))
	for range 2 {
		if err := systemdunit.Survey(t.Context(), &h, []string{f.Path}); err != nil {
			t.Fatal(err)
		}
	}
	if err := systemdunit.Vet(t.Context(), &h, "a", f); err != nil || len(commands.Calls()) != 1 {
		t.Errorf("got %v after %q, want no refusal and one question", err, commands.Lines())
	}
	if got, err := systemdunit.IgnoredInPlace(&h); err != nil || !strings.Contains(got, "`typo`") {
		t.Errorf("got %q, %v", got, err)
	}
	hosttest.Write(t, h, f.Path, "[Service]\n")
	if got, err := systemdunit.IgnoredInPlace(&h); err != nil || got != "" {
		t.Errorf("after the correction: got %q, %v", got, err)
	}
}
