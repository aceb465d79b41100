//go:build machine

package pkg

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Until the machine has its turn (permission to interrupt services), ApplyRest may add packages, but must not upgrade or remove any.
// The test uses the real apt-get and dpkg.
func TestNothingThatIsThereChangesWithoutATurn(t *testing.T) {
	h := hosttest.Debian(t)
	a := hosttest.NewArchive(t, h.Root+"/archive")
	a.Add("main", "db", "1", "", nil)
	a.Add("main", "lib", "1", "", nil)
	a.Publish()
	hosttest.Write(t, h, "/etc/apt/sources.list", "deb [trusted=yes] file:/archive stable main\n")
	wanted := func(list ...*agentv1.Package) *packages {
		list = append(list, &agentv1.Package{Name: "chrony", Absent: true})
		return newPackages(&desired.State{Pool: &agentv1.PoolComponent{Packages: list}}, &h, defaultLimits)
	}
	if err := wanted(&agentv1.Package{Name: "db"}, &agentv1.Package{Name: "lib"}).Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	// Publish versions that the machine's package lists do not have yet.
	a.Add("main", "db", "2", "", nil)
	a.Add("main", "lib", "2", "", nil)
	a.Add("main", "tool", "1", "", nil)
	a.Add("main", "heavy", "1", "Depends: lib (>= 2)\n", nil)
	a.Publish()
	for _, c := range []struct {
		name, wantInterruption, wantInstalled string
		want                                  []*agentv1.Package
	}{
		{"an upgrade and an addition", "db 1 to 2", "db 1 lib 1 tool 1", []*agentv1.Package{{Name: "db", Version: "2"}, {Name: "tool"}}},
		{"an addition that upgrades another", "lib 1 to 2", "db 1 lib 1 tool 1", []*agentv1.Package{{Name: "heavy"}}},
		{"a removal", "lib is removed", "db 1 lib 1 tool 1", []*agentv1.Package{{Name: "lib", Absent: true}}},
	} {
		r := wanted(c.want...)
		if err := r.applyRest(t.Context()); err != nil {
			t.Errorf("%s: %v", c.name, err)
		}
		if got, err := changetest.Interrupts(t.Context(), r); err != nil || !strings.HasSuffix(got, ": "+c.wantInterruption) {
			t.Errorf("%s interrupts %q, want %q, %v", c.name, got, c.wantInterruption, err)
		}
		listing := run(t, "chroot", h.Root, "dpkg-query", "-W", "-f", "${Package} ${Version} ")
		if got := strings.Join(strings.Fields(listing), " "); got != c.wantInstalled {
			t.Errorf("%s: the machine has %q, want %q", c.name, got, c.wantInstalled)
		}
	}
	if err := wanted(&agentv1.Package{Name: "heavy"}).Apply(t.Context()); err != nil {
		t.Errorf("with a turn: %v", err)
	}
}
