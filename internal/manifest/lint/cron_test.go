package lint

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/prototext"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// wantWarning checks that the warnings for a spec, given as prototext, contain want, or that there are none if want is empty.
func wantWarning(t *testing.T, text, want string) {
	t.Helper()
	spec := &provisionrv1.PoolSpec{}
	if err := prototext.Unmarshal([]byte(text), spec); err != nil {
		t.Fatal(err)
	}
	if got := strings.Join(Pool(spec), "\n"); !strings.Contains(got, want) || (want == "" && got != "") {
		t.Errorf("%s: got %q, want %q", text, got, want)
	}
}

func TestWhatCronWouldIgnore(t *testing.T) {
	for file, want := range map[string]string{
		`path: "/etc/cron.d/a" content: "MAILTO=x\n# 1 2\n0 3 * * * postgres vacuumdb -a\n@daily root a\n"`: "",
		`path: "/etc/cron.d/a" template: "{{ .Machine.Index }} 3 * * * root a\n"`:                           "",
		`path: "/etc/cron.daily/a" content: "a" mode: "0755"`:                                               "",
		`path: "/etc/cron.daily/a" content: "a"`:                                                            "executable",
		`path: "/etc/cron.d/a.cron" content: ""`:                                                            "in its name",
		`path: "/etc/cron.d/a" content: "@daily root a"`:                                                    "newline",
		`path: "/etc/cron.d/a" content: "" mode: "0664"`:                                                    "only its owner",
		`path: "/etc/cron.d/a" content: "" owner: "app"`:                                                    "root own",
		`path: "/etc/cron.d/a" content: "0 3 * * * /bin/a b\n"`:                                             "an account",
		`path: "/etc/cron.d/a" content: "0 3 * * * certbot renew\n"`:                                        "an account",
	} {
		wantWarning(t, `packages {name: "cron"} files {`+file+`}`, want)
	}
	wantWarning(t, `files {path: "/etc/cron.d/a" content: ""}`, "add cron to packages")
}
