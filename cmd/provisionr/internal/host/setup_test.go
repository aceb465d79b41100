package host

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"
)

func TestServiceSettings(t *testing.T) {
	t.Setenv("PROVISIONR_JOIN_TOKEN", "")
	const own = "PROVISIONR_FLAGS='--name=s1 --advertise=a.test "
	for _, tt := range []struct{ name, flags, old, want string }{
		{"lists and maps", "--listen ::1,127.0.0.1 --network-host rack=10.0.0.1", "", own + "--listen=::1 --listen=127.0.0.1 --network-host=rack=10.0.0.1 --bootstrap'\n"},
		{"the token is no argument", "--join T --join-address b.test:1", "", own + "--join-address=b.test:1'\nPROVISIONR_JOIN_TOKEN='T'\n"},
		{"other lines stay", "", "PROVISIONR_FLAGS='--old'\nAWS_PROFILE=prod\nPROVISIONR_JOIN_TOKEN=T", own + "--bootstrap'\nAWS_PROFILE=prod\n"},
		{"a quote is refused", "--cluster it's", "", ""},
	} {
		f := &serverFlags{}
		cmd := f.register(&cobra.Command{})
		f.registerJoin(cmd)
		if err := cmd.ParseFlags(strings.Fields("--name s1 --advertise a.test " + tt.flags)); err != nil {
			t.Fatal(err)
		}
		if got, err := f.settings(cmd.LocalFlags(), tt.old); got != tt.want || (err != nil) != (tt.want == "") {
			t.Errorf("%s: got %q, %v; want %q", tt.name, got, err, tt.want)
		}
	}
}
