package fsm

import (
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// One request can move a unique value, such as an alias or a range, from one object to another, whatever the order of the objects.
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
				w := newCluster(t)
				w.mustApply(put(test.before...))
				w.mustApply(put(test.after...))
				slices.Reverse(test.after)
			}
		})
	}
}

// A request is refused if two objects still conflict after all of it is applied. The error names both objects.
func TestConflictAfterAll(t *testing.T) {
	for _, test := range []struct {
		objects []*provisionrv1.Object
		names   []string
	}{
		{[]*provisionrv1.Object{pool("a", 0, "shop"), pool("b", 0, "shop")}, []string{"pool a", "pool b"}},
		{[]*provisionrv1.Object{network("a", "10.1.0.0/24"), network("b", "10.1.0.0/16")}, []string{"network a", "network b"}},
		{[]*provisionrv1.Object{zone("a", "a.internal"), zone("b", "a.internal")}, []string{"zone a", "zone b"}},
	} {
		err := newCluster(t).mustRefuse(errs.Conflict, put(test.objects...))
		for _, name := range test.names {
			if !strings.Contains(err.Message, name) {
				t.Errorf("%q does not name %s", err.Message, name)
			}
		}
	}
}

// Below feature level 5, the order of the objects in a request matters, as it does on servers of the earlier release.
func TestOldLogsMeanTheSame(t *testing.T) {
	w := newFixture(t)
	first := initCommand()
	first.GetInitCluster().Cluster.FeatureLevel = uint32(replay.ObjectsCheckedOneByOne) - 1
	w.mustApply(first)
	w.mustApply(put(pool("a", 0, "shop"), pool("b", 0)))
	w.mustRefuse(errs.Conflict, put(pool("b", 0, "shop"), pool("a", 0)))
	w.mustApply(put(pool("a", 0), pool("b", 0, "shop")))
}

// A manifest without a size keeps the pool's current size.
// Safeguard: A manifest without a size does not scale its pool to 0.
func TestSizeNotGiven(t *testing.T) {
	unsized := func(name string) *raftlogv1.Command {
		o := pool(name, 0)
		o.GetPool().Spec.KeepSize = true
		return put(o)
	}
	w := newCluster(t)
	wantSize := func(want uint32) {
		t.Helper()
		if s := w.store.Read().Pool("a").GetSpec(); s.GetSize() != want || s.GetKeepSize() {
			t.Errorf("%v, want size %d", s, want)
		}
	}
	w.mustApply(unsized("a"))
	wantSize(0)
	w.mustApply(put(pool("a", 2)))
	w.apply(scale("a", 3), unsized("a"))
	wantSize(3)
	w.mustApply(put(pool("a", 0)))
	wantSize(0)
}
