package user_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/user"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestSystemAccount(t *testing.T) {
	m := newMachine(t)
	m.mustConverge(m.resources(&agentv1.User{Name: "kafka", System: true, Uid: uint32(os.Getuid()), Home: "/var/lib/kafka", Group: "hadoop"})[0])
	want := "useradd --no-create-home --shell /bin/bash --gid hadoop"
	if lines := m.commands.Lines(); len(lines) != 2 || lines[0] != "groupadd hadoop" || !strings.HasPrefix(lines[1], want) || !strings.HasSuffix(lines[1], "--system --home-dir /var/lib/kafka kafka") {
		t.Errorf("ran %q, want groupadd and a useradd for a system account", lines)
	}
	home := filepath.Join(m.host.Root, "var/lib/kafka")
	if st, err := os.Stat(home); err != nil || st.Mode().Perm() != 0o750 {
		t.Errorf("home: %v, %v, want mode 0750", st, err)
	}
	// A system account without keys or an explicit home gets no home directory.
	m.mustConverge(m.resources(&agentv1.User{Name: "plain", System: true})[0])
	if _, err := os.Stat(filepath.Join(m.host.Root, "home/plain")); !os.IsNotExist(err) {
		t.Errorf("home of plain: %v, want none", err)
	}
}

func TestChangeOfHomeAndGroup(t *testing.T) {
	m := newMachine(t)
	d, err := m.resources(&agentv1.User{Name: "bob", Home: "/srv/bob", Group: "sudo"})[0].Check(t.Context())
	if err != nil || d.Diff != "home is /home/bob, wanted /srv/bob\nprimary group has GID 1001, wanted sudo" {
		t.Errorf("diff = %q, %v, want a change of the home and the primary group", d.Diff, err)
	}
}

// bob already has UID 1001. Changing it is an error, because his files would keep the old UID.
func TestNumberOfAnAccountIsNotChanged(t *testing.T) {
	m := newMachine(t)
	r := m.resources(&agentv1.User{Name: "bob", Uid: 4242})[0]
	if _, err := r.Check(t.Context()); !errs.Is(err, errs.Conflict) || errs.HintOf(err) == "" {
		t.Errorf("got %v, want Conflict with a hint", err)
	}
}

func TestHomeThatIsMissingIsDrift(t *testing.T) {
	m := newMachine(t)
	m.mustConverge(m.resources(&agentv1.User{Name: "ada"})[0])
	if err := os.RemoveAll(filepath.Join(m.host.Root, "home/ada")); err != nil {
		t.Fatal(err)
	}
	d, err := m.resources(&agentv1.User{Name: "ada"})[0].Check(t.Context())
	if err != nil || d.Diff != "home directory /home/ada is missing" {
		t.Errorf("diff = %q, %v, want a missing home directory", d.Diff, err)
	}
}

// Each case maps a command in the manifest to its escaped form in sudoers. An empty want means that it is rejected.
func TestSudoCommands(t *testing.T) {
	for _, c := range []struct{ command, want string }{
		{"/usr/bin/systemctl restart kafka", "/usr/bin/systemctl restart kafka"},
		{"/usr/bin/id", "/usr/bin/id"},
		{`/usr/bin/id ""`, `/usr/bin/id ""`},
		{"/bin/x  a=b,c:d #e", `/bin/x a\=b\,c\:d \#e`},
		{"/usr/bin/systemctl restart wg-quick@*", "/usr/bin/systemctl ^restart wg-quick@[^ /]*$"},
		{"/bin/x * [a] ? !y #", `/bin/x ^[^ /]* \[a\] \? !y \#$`},
		{"/bin/x [a] ? !y", `/bin/x \[a] \? !y`},
		{"/bin/x ^.*$", `/bin/x ^\^\.[^ /]*\$$`},
		{"/bin/a,b=c", `/bin/a\,b\=c`},
		{"/usr/bin/*", ""},
		{"/usr/bin/", ""},
		{"systemctl", ""},
		{`/bin/x a\ b`, ""},
		{"/bin/x\nroot ALL=ALL", ""},
	} {
		m := newMachine(t)
		r := m.resources(&agentv1.User{Name: "bob", Sudo: []string{c.command}})[0]
		err := r.Apply(t.Context())
		if c.want == "" {
			if !errs.Is(err, errs.Invalid) || len(m.commands.Lines()) > 0 {
				t.Errorf("%q: %v, want Invalid and no commands", c.command, err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		if got := m.read("etc/sudoers.d/provisionr-bob"); got != "bob ALL=(root) NOPASSWD: "+c.want+"\n" {
			t.Errorf("%q became %q, want %q", c.command, got, c.want)
		}
		if calls := m.commands.Calls(); calls[len(calls)-1].Stdin != m.read("etc/sudoers.d/provisionr-bob") {
			t.Error("visudo saw something else")
		}
		// An edit is drift. The file is read-only, so it is replaced.
		edited := []byte("bob ALL=(ALL) NOPASSWD: ALL\n")
		if err := m.host.WriteFile("/etc/sudoers.d/provisionr-bob", edited, host.Attributes{Mode: 0o440}); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || d.Empty() {
			t.Errorf("%q: the edit was not found: %v", c.command, err)
		}
	}
}

// Patterns that the installed sudo would misread are rejected. Debian 11 and Ubuntu 22.04 have a sudo without regular expressions, and
// Ubuntu 26.04 has sudo-rs.
func TestSudoThatUnderstandsLess(t *testing.T) {
	for _, c := range []struct {
		version, command string
		ok               bool
	}{
		// A * becomes a regular expression, which needs sudo 1.9.10.
		{"visudo version 1.9.5p2", "/usr/bin/systemctl restart wg-quick@*", false},
		{"visudo version 1.9.5p2", "/bin/x [a]", true},
		{"visudo version 1.9.10", "/usr/bin/systemctl restart wg-quick@*", true},
		// Versions 0.x are sudo-rs, which supports neither patterns nor escaped pattern characters.
		{"visudo version 0.2.5", "/usr/bin/systemctl restart wg-quick@*", false},
		{"visudo version 0.2.5", "/bin/x [a]", false},
		{"visudo version 0.2.5", "/bin/x ^a", false},
		{"visudo version 0.2.5", "/usr/bin/id -u !x]", true},
		{"visudo-rs 0.2.11", "/usr/bin/systemctl restart wg-quick@*", false},
	} {
		m := newMachine(t)
		m.commands.Answer("visudo -V", c.version+"\nvisudo grammar version 48\n")
		err := m.resources(&agentv1.User{Name: "bob", Sudo: []string{c.command}})[0].Apply(t.Context())
		if c.ok != (err == nil) || !c.ok && (!errs.Is(err, errs.Unsupported) || !strings.Contains(errs.HintOf(err), "list each command")) {
			t.Errorf("%s, %s: %v, want supported: %t", c.version, c.command, err, c.ok)
		}
	}
}

func TestOrderAndTriggers(t *testing.T) {
	m := newMachine(t)
	r := user.New(&desired.State{Pool: &agentv1.PoolComponent{
		Users:  []*agentv1.User{{Name: "ada", SshKeys: []string{"ssh-ed25519 AAAA"}}},
		Groups: []*agentv1.Group{{Name: "hdfs"}, {Name: "old", Absent: true}},
	}}, &m.host)[0]
	if !slices.Equal(r.Traits().After, []string{"package", "filesystem/owners", "package/all", "group/hdfs"}) {
		t.Error("want the account ordered after the packages, filesystem/owners and group/hdfs")
	}
	if !slices.Contains(r.Traits().Triggers, converge.Trigger{Kind: converge.OnFile, Name: "/home/ada/.ssh/authorized_keys"}) {
		t.Error("want a trigger on authorized_keys")
	}
}
