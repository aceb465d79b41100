//go:build machine

package pkg

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// TestHoldsOutliveChanges uses the real apt-get and dpkg. An apt hold survives a change of its package, whether the agent ("own") or an
// administrator ("theirs", "needed") set it, and even if the change fails.
func TestHoldsOutliveChanges(t *testing.T) {
	h := hosttest.Debian(t)
	a := hosttest.NewArchive(t, h.Root+"/archive")
	for _, name := range []string{"own", "theirs", "needed"} {
		a.Add("main", name, "1", "", nil)
		a.Add("main", name, "2", "", nil)
	}
	a.Add("main", "own", "3", "", map[string]string{"preinst": "exit 1"})
	a.Add("main", "own", "4", "", map[string]string{"preinst": "sleep 30"})
	a.Add("main", "own", "5", "Depends: needed (>= 2)\n", nil)
	a.Publish()
	hosttest.Write(t, h, "/etc/apt/sources.list", "deb [trusted=yes] file:/archive stable main\n")
	wanted := func(own, theirs string) *packages {
		s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{
			{Name: "own", Version: own, Hold: true}, {Name: "theirs", Version: theirs}, {Name: "needed", Version: "1"}, {Name: "chrony", Absent: true}}}}
		l := defaultLimits
		l.transaction /= 500 // 3 s
		return newPackages(s, &h, l)
	}
	expect := func(step string, lines ...string) {
		t.Helper()
		got := run(t, "chroot", h.Root, "dpkg-query", "-W", "-f", "${Package} ${Version} ${db:Status-Want}\n")
		if !slices.Equal(strings.Fields(got), strings.Fields(strings.Join(lines, " "))) {
			t.Errorf("%s: want %q, got:\n%s", step, lines, got)
		}
	}
	if err := wanted("1", "1").Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	run(t, "chroot", h.Root, "apt-mark", "hold", "theirs", "needed")
	if err := wanted("2", "2").Apply(t.Context()); err != nil {
		t.Error(err)
	}
	expect("changed", "needed 1 hold", "own 2 hold", "theirs 2 hold")
	for _, c := range []struct {
		version, why string
		kind         errs.Kind
	}{
		{"3", "its preinst fails", errs.Internal},
		{"4", "its preinst hangs", errs.Unavailable},
		{"5", "it needs a change of a package that is held", errs.Conflict},
		{"6", "no archive has it", errs.NotFound},
	} {
		if err := wanted(c.version, "2").Apply(t.Context()); !errs.Is(err, c.kind) {
			t.Errorf("%s: kind %s: %v", c.why, errs.KindOf(err), err)
		}
		expect(c.why, "needed 1 hold", "own 2 hold", "theirs 2 hold")
	}

	// The agent crashes after the transaction, before it restores the apt holds. The next agent restores them.
	died := wanted("1", "1")
	commands := h.Commands
	h.Commands = hookedCommands{commands, func(c host.Command) {
		if c.Path == "dpkg" {
			panic("killed")
		}
	}}
	func() {
		defer func() { _ = recover() }()
		_ = died.Apply(t.Context())
	}()
	h.Commands = commands
	expect("killed", "needed 1 hold", "own 1 install", "theirs 1 install")
	next := wanted("1", "1")
	if d, err := next.Check(t.Context()); err != nil || !strings.Contains(d.Diff, "released the holds on needed, own, theirs") {
		t.Errorf("Check = %q, %v, want a diff about the released apt holds", d.Diff, err)
	}
	if err := next.Apply(t.Context()); err != nil {
		t.Error(err)
	}
	expect("started again", "needed 1 hold", "own 1 hold", "theirs 1 hold")
	if d, err := next.Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("Check = %q, %v, want no diff", d.Diff, err)
	}
}

// The real apt-get may remove a conflicting package and its dependents only if the pool does not list them. "-name" means absent.
// Safeguard: A package that the pool lists is never removed as a side effect.
func TestNothingThatIsWantedIsRemoved(t *testing.T) {
	h := hosttest.Debian(t)
	a := hosttest.NewArchive(t, h.Root+"/archive")
	a.Add("main", "one", "1", "", nil)
	a.Add("main", "user", "1", "Depends: one\n", nil)
	a.Add("main", "other", "1", "Conflicts: one\n", nil)
	a.Publish()
	hosttest.Write(t, h, "/etc/apt/sources.list", "deb [trusted=yes] file:/archive stable main\n")
	for _, step := range []struct {
		wanted string
		kind   errs.Kind
		has    string
	}{
		{wanted: "one user", has: "one user"},
		{wanted: "one other", kind: errs.Conflict, has: "one user"}, // Two listed packages conflict.
		{wanted: "user -one", kind: errs.Conflict, has: "one user"}, // A listed package needs the absent package.
		{wanted: "other", has: "other"},                             // Neither one nor user is listed, so both may be removed.
	} {
		s := &desired.State{Pool: &agentv1.PoolComponent{Packages: []*agentv1.Package{{Name: "chrony", Absent: true}}}}
		for name := range strings.FieldsSeq(step.wanted) {
			bare, absent := strings.CutPrefix(name, "-")
			s.Pool.Packages = append(s.Pool.Packages, &agentv1.Package{Name: bare, Absent: absent})
		}
		err := newPackages(s, &h, defaultLimits).Apply(t.Context())
		if err != nil && !errs.Is(err, step.kind) || err == nil && step.kind != "" {
			t.Errorf("%s: kind %s: %v", step.wanted, errs.KindOf(err), err)
		}
		got := run(t, "chroot", h.Root, "dpkg-query", "-W", "-f", "${db:Status-Status} ${Package}\n")
		var has []string
		for line := range strings.Lines(got) {
			if name, ok := strings.CutPrefix(strings.TrimSpace(line), "installed "); ok {
				has = append(has, name)
			}
		}
		if strings.Join(has, " ") != step.has {
			t.Errorf("%s: installed are %q, want %q", step.wanted, has, step.has)
		}
	}
}
