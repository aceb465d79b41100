package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// TestMovesInOneRequest: what moves from one object to another of the same request does so in whatever order they are given.
func TestMovesInOneRequest(t *testing.T) {
	for name, test := range map[string]struct{ before, after []*provisionrv1.Object }{
		"alias":              {[]*provisionrv1.Object{pool("a", 0, "shop"), pool("b", 0)}, []*provisionrv1.Object{pool("a", 0), pool("b", 0, "shop")}},
		"aliases, exchanged": {[]*provisionrv1.Object{pool("a", 0, "x"), pool("b", 0, "y")}, []*provisionrv1.Object{pool("a", 0, "y"), pool("b", 0, "x")}},
		"record": {
			[]*provisionrv1.Object{withRecords(pool("a", 0), textRecord("api", "1")), pool("b", 0)},
			[]*provisionrv1.Object{pool("a", 0), withRecords(pool("b", 0), textRecord("api", "1"))}},
		"record of a zone":          {[]*provisionrv1.Object{zone("default", "provisionr.internal", "x"), pool("a", 0, "y")}, []*provisionrv1.Object{zone("default", "provisionr.internal", "y"), pool("a", 0, "x")}},
		"name of a machine to be":   {[]*provisionrv1.Object{pool("a", 2), pool("b", 0)}, []*provisionrv1.Object{pool("a", 1), pool("b", 0, "a-2")}},
		"ranges of networks":        {[]*provisionrv1.Object{network("a", "10.1.0.0/24"), network("b", "10.2.0.0/24")}, []*provisionrv1.Object{network("a", "10.2.0.0/24"), network("b", "10.1.0.0/24")}},
		"range of a network, a vpn": {[]*provisionrv1.Object{network("a", "10.1.0.0/24"), vpn("b", "10.2.0.0/24")}, []*provisionrv1.Object{network("a", "10.2.0.0/24"), vpn("b", "10.1.0.0/24")}},
		"domain":                    {[]*provisionrv1.Object{zone("a", "a.internal"), zone("b", "b.internal")}, []*provisionrv1.Object{zone("a", "b.internal"), zone("b", "a.internal")}},
		"keys of vpn peers": {
			[]*provisionrv1.Object{vpn("v", "10.3.0.0/24"), peer("a", "v", 1), peer("b", "v", 2)},
			[]*provisionrv1.Object{peer("a", "v", 2), peer("b", "v", 1)},
		},
		"the only admin": {[]*provisionrv1.Object{user("b", provisionrv1.Role_ROLE_VIEWER)}, []*provisionrv1.Object{user("admin", provisionrv1.Role_ROLE_VIEWER), user("b", provisionrv1.Role_ROLE_ADMIN)}},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 {
				w := initialised(t)
				w.must(put(test.before...))
				w.must(put(test.after...))
				slices.Reverse(test.after)
			}
		})
	}
}

// TestConflictAfterAll: what two objects have in the end is refused, and both are named.
func TestConflictAfterAll(t *testing.T) {
	for _, test := range []struct {
		objects []*provisionrv1.Object
		names   []string
	}{
		{[]*provisionrv1.Object{pool("a", 0, "shop"), pool("b", 0, "shop")}, []string{"pool a", "pool b"}},
		{[]*provisionrv1.Object{network("a", "10.1.0.0/24"), network("b", "10.1.0.0/16")}, []string{"network a", "network b"}},
		{[]*provisionrv1.Object{zone("a", "a.internal"), zone("b", "a.internal")}, []string{"zone a", "zone b"}},
	} {
		err := initialised(t).refuse(errs.Conflict, put(test.objects...))
		for _, name := range test.names {
			if !strings.Contains(err.Message, name) {
				t.Errorf("%q does not name %s", err.Message, name)
			}
		}
	}
}

// TestOldLogsMeanTheSame: below level 5 the order counts, as for members of the version before.
func TestOldLogsMeanTheSame(t *testing.T) {
	w := newWorld(t)
	first := initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = state.LevelWholeRequest - 1
	w.must(first)
	w.must(put(pool("a", 0, "shop"), pool("b", 0)))
	w.refuse(errs.Conflict, put(pool("b", 0, "shop"), pool("a", 0)))
	w.must(put(pool("a", 0), pool("b", 0, "shop")))
}

// TestSizeNotGiven: a manifest without a size leaves it to whoever scaled the pool last.
// Safeguard: A manifest without a size does not scale its pool to 0.
func TestSizeNotGiven(t *testing.T) {
	unsized := func(name string) *raftlogv1.Command {
		o := pool(name, 0)
		o.GetPool().Spec.KeepSize = true
		return put(o)
	}
	w := initialised(t)
	size := func(want uint32) {
		t.Helper()
		if s := w.store.Read().Pool("a").GetSpec(); s.GetSize() != want || s.GetKeepSize() {
			t.Errorf("%v, want size %d", s, want)
		}
	}
	if Needs(unsized("a")) != state.LevelWholeRequest {
		t.Error("members of the version before would take it for 0")
	}
	w.must(unsized("a"))
	size(0)
	w.must(put(pool("a", 2)))
	w.apply(scale("a", 3), unsized("a"))
	size(3)
	w.must(put(pool("a", 0)))
	size(0)
}
