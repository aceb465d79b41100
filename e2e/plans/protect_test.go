package plans

import (
	"maps"
	"strings"
	"testing"
)

// Safeguard: The plan and the request both refuse to delete or shrink a protected pool, until a separate change lifts the protection.
func TestProtectionIsLiftedSeparately(t *testing.T) {
	empty := manifest{}
	for _, o := range []object{{"Provider", "cloud"}, {"Network", "cloud"}, {"Zone", "default"}} {
		empty[o] = required(o)
	}
	withPool := func(size, protect string) manifest {
		m, db := maps.Clone(empty), object{"Pool", "db"}
		m[db] = required(db)
		m[db]["size"], m[db]["safety"] = size, "{protect: "+protect+"}"
		return m
	}
	c, protected, lifted := newCluster(t), withPool("2", "true"), withPool("2", "false")
	_, err := c.change(nil, protected)
	c.must(err)
	before := c.observe()
	// Deleting the pool, shrinking it, and shrinking it while removing the protection must all be refused.
	for _, is := range []manifest{empty, withPool("1", "true"), withPool("1", "false")} {
		if _, err := c.change(protected, is); err == nil || !strings.Contains(err.Error(), "safety.protect") {
			t.Fatalf("got %v, want a refusal of\n%s", err, is)
		}
	}

	// Removing only the protection is allowed. The plan must list that among its losses, the effects that need the user's attention.
	changes, err := c.change(protected, lifted)
	c.must(err)
	r := review{changes: changes, before: before, after: c.observe(), seen: map[string]int{}}
	if r.checkAll(); len(r.faults) > 0 || len(r.changeOf("db").Machines) > 0 || !r.listsLoss("db", "safety.protect is lifted") {
		t.Errorf("lifting must be a loss that changes no machine: %q\nthe plan: %v", r.faults, changes)
	}
	// The unprotected pool can be deleted.
	_, err = c.change(lifted, empty)
	c.must(err)
}
