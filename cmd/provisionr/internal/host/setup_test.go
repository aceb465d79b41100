package host

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
)

func TestServiceSettings(t *testing.T) {
	t.Setenv("PROVISIONR_JOIN_TOKEN", "")
	const own = "PROVISIONR_FLAGS='--name=s1 --advertise=a.test "
	for _, tt := range []struct{ name, flags, old, want string }{
		{"lists and maps", "--listen ::1,127.0.0.1 --network-host rack=10.0.0.1", "", own + "--listen=::1 --listen=127.0.0.1 --network-host=rack=10.0.0.1 --bootstrap'\n"},
		{"bootstrap is saved once", "--bootstrap", "", own + "--bootstrap'\n"},
		{"the token is no argument", "--join T --join-address b.test:1", "", own + "--join-address=b.test:1'\nPROVISIONR_JOIN_TOKEN='T'\n"},
		{"a webhook is no argument", "--notify https://c.test", "PROVISIONR_NOTIFY=old", own + "--bootstrap'\nPROVISIONR_NOTIFY='https://c.test'\n"},
		{"other lines stay", "", "PROVISIONR_FLAGS='--old'\nAWS_PROFILE=prod\nPROVISIONR_JOIN_TOKEN=T", own + "--bootstrap'\nAWS_PROFILE=prod\n"},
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
