package prove_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/resource/group"
	"github.com/provisionr/provisionr/agent/resource/hosts"
	"github.com/provisionr/provisionr/agent/resource/locale"
	"github.com/provisionr/provisionr/agent/resource/module"
	"github.com/provisionr/provisionr/agent/resource/sysctl"
	"github.com/provisionr/provisionr/agent/resource/timezone"
	"github.com/provisionr/provisionr/agent/resource/user"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Each case converges a machine that has existing content which the manifest does not mention. That content must survive, and every
// assumption must be proven.
func TestWhatIsPreservedIsProven(t *testing.T) {
	const (
		keys   = "home/admin/.ssh/authorized_keys"
		listed = "ssh-ed25519 AAAA ada"
	)
	admin := fmt.Sprintf("admin:x:%d:%d:Cloud:/home/admin:/bin/zsh\n", os.Getuid(), os.Getgid())
	type files = map[string]string
	type pool = agentv1.PoolComponent
	withKeys := func(keys ...string) *pool { return &pool{Users: []*agentv1.User{{Name: "admin", SshKeys: keys}}} }
	for name, c := range map[string]struct {
		kind func(*desired.State, *host.Host) []converge.Resource
		pool *pool
		// The contents in kept must still be in their files afterwards. Those in before need not.
		kept, before files
	}{
		"an account's own key":      {user.New, withKeys(listed), files{keys: "ssh-rsa BBBB cloud\n"}, nil},
		"keys, and none listed":     {user.New, withKeys(), files{keys: "ssh-rsa BBBB cloud\n"}, nil},
		"key options and comments":  {user.New, withKeys(listed), files{keys: "# mine\n\nno-pty ssh-ed25519 AAAA laptop\n"}, nil},
		"a listed key that it had":  {user.New, withKeys(listed), files{keys: "  " + listed + "\r\nssh-rsa BBBB"}, nil},
		"a second line in passwd":   {user.New, withKeys(listed), files{"etc/passwd": admin + "admin:x:7:7::/old:/bin/sh\n"}, nil},
		"a group's GID and members": {group.New, &pool{Groups: []*agentv1.Group{{Name: "crew"}}}, files{"etc/group": "crew:x:77:eve\n"}, nil},
		"entries of a directory": {
			file.New, &pool{Files: []*agentv1.File{{Path: "/srv", Source: &agentv1.File_Directory{Directory: true}}}}, files{"srv/data": "rows"}, nil,
		},
		"other hosts": {hosts.New, &pool{}, files{"etc/hosts": "192.0.2.1 printer\n"}, nil},
		"other settings of the locale": {
			locale.New, &pool{Locale: "C.UTF-8"}, files{"etc/default/locale": "LC_TIME=en_DK.UTF-8\n"}, nil,
		},
		"a locale in systemd's file": {locale.New, &pool{Locale: "C.UTF-8"}, nil, files{"etc/locale.conf": "LANG=en_US.UTF-8\n"}},
		"a locale with a modifier": {
			locale.New, &pool{Locale: "ca_ES.UTF-8@Valencia"}, files{"usr/lib/locale/ca_ES.utf8@Valencia/LC_CTYPE": ""}, nil,
		},
		"a time zone that is a copy": {
			timezone.New, &pool{Timezone: "Asia/Tokyo"}, files{"usr/share/zoneinfo/Asia/Tokyo": "TZif"}, files{"etc/localtime": "TZif"},
		},
		"a pattern that matches no parameter": {
			sysctl.New, &pool{Sysctl: files{"net.ipv4.conf.veth*.rp_filter": "1"}}, files{"proc/sys/net/ipv4/conf/lo/rp_filter": "0"}, nil,
		},
		"a built-in module that only /sys shows": {
			module.New, &pool{Modules: []*agentv1.KernelModule{{Name: "loop"}}}, files{"proc/modules": "", "sys/module/loop/uevent": ""}, nil,
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, s := provetest.New(t, agent.Proofs()...), provetest.State()
			s.Pool, w.Run = c.pool, &converge.Run{}
			for _, set := range []files{{"etc/passwd": admin, "etc/group": "", "home/admin/.profile": ""}, c.kept, c.before} {
				for name, content := range set {
					w.Write(t, name, content)
				}
			}
			resources := c.kind(s, w.Host)
			for _, r := range resources {
				if d, err := r.Check(t.Context()); err == nil && d.Empty() {
					continue
				}
				if err := r.Apply(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			var err error
			if w.Run, err = converge.Check(t.Context(), resources); err != nil {
				t.Fatal(err)
			}
			for _, p := range w.Own(t.Context(), s) {
				if p.State != stateProven {
					t.Errorf("got %v, want it proven", p)
				}
			}
			for name, want := range c.kept {
				if got, _ := os.ReadFile(filepath.Join(w.Root, name)); !strings.Contains(string(got), want) {
					t.Errorf("%s: got %q, want it to keep %q", name, got, want)
				}
			}
		})
	}
}
