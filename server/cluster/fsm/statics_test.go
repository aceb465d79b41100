package fsm

import (
	"bytes"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// A DNS name belongs to whichever claims it first: a zone's static record, or a pool or server. That is also true after a restore. The
// name becomes free when its owner is removed.
func TestStaticNamesAreRegistered(t *testing.T) {
	static := func(names ...string) *provisionrv1.Object { return zone("default", "provisionr.internal", names...) }
	withEndpoint := pool("a", 1)
	withEndpoint.GetPool().Spec.Endpoints = []*provisionrv1.PoolEndpoint{{Service: "http", Port: 80}}
	for _, tt := range []struct{ kind, name string }{
		{"pool", "a"}, {"alias", "web"}, {"slot", "a-2"}, {"endpoint", "_http._tcp.a"}, {"record", "x.y"}, {"member", "ns-s9"},
	} {
		t.Run(tt.kind, func(t *testing.T) {
			claim := func(w *fixture) []Result {
				switch tt.kind {
				case "alias":
					return w.apply(put(pool("a", 2, "web")))
				case "endpoint":
					return w.apply(put(withEndpoint))
				case "record":
					return w.apply(put(withRecords(pool("a", 1), textRecord("x.y", "1"))))
				case "member":
					return w.apply(putServer("s9"))
				}
				return w.apply(put(pool("a", 2)))
			}
			release := func(w *fixture) {
				if tt.kind == "member" {
					w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "s9"}}})
					return
				}
				w.mustApply(remove("pools", "a"))
			}
			restored := func(w *fixture) *fixture {
				again := newFixture(t)
				if err := again.fsm.Restore(bytes.NewReader(w.snapshot())); err != nil {
					t.Fatal(err)
				}
				again.index = w.index
				return again
			}

			// The static record claims the name first.
			first := newCluster(t)
			first.mustApply(put(static("before", tt.name, "z")))
			for _, w := range []*fixture{first, restored(first)} {
				if r := claim(w); r[0].Err == nil || r[0].Err.Kind != errs.Conflict {
					t.Fatalf("%s beside a static record: error = %v, want Conflict", tt.name, r[0].Err)
				}
				if owner := w.store.Read().NameOwner("default", tt.name); owner == nil || owner.Kind != state.OwnerZone {
					t.Fatalf("owner of %s = %v, want the zone", tt.name, owner)
				}
				w.mustApply(put(static("before", "z")))
				if r := claim(w); r[0].Err != nil {
					t.Fatalf("%s is not free after the static record went: %v", tt.name, r[0].Err)
				}
			}

			// The pool or server claims the name first.
			second := newCluster(t)
			if r := claim(second); r[0].Err != nil {
				t.Fatal(r[0].Err)
			}
			for _, w := range []*fixture{second, restored(second)} {
				w.mustRefuse(errs.Conflict, put(static("before", tt.name, "z")))
				if w.store.Read().NameOwner("default", "before") != nil {
					t.Fatal("a refused zone has names")
				}
				// Another zone has names of its own.
				w.mustApply(put(zone("other", "other.internal", "before", "z", "a")))
				release(w)
				w.mustApply(put(static("before", tt.name, "z")))
			}
			// One command can release a name from one object and give it to another.
			second.mustApply(put(static("before"), pool("before-2", 1)))
			second.mustApply(put(static("z"), pool("before", 1)))
			second.mustRefuse(errs.Conflict, put(static("z", "before")))
		})
	}
}

// The records of a new zone conflict with the name of a server (ns-NAME), whichever is created first.
func TestNewZoneBesideServers(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putServer("s1"))
	w.mustRefuse(errs.Conflict, put(zone("z", "z.internal", "a", "ns-s1")))
	w.mustApply(put(zone("z", "z.internal", "a", "ns-s2")))
	w.mustRefuse(errs.Conflict, putServer("s2"))
	w.mustApply(remove("zones", "z"))
	w.mustApply(putServer("s2"))
}
