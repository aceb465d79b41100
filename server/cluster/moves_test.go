package cluster

import (
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// An operator has told this server that server b moved from old:1 to new:1. The redirect applies while b's record in the cluster's
// state still has the old address. Once the record has changed, the record decides, even if it later returns to old:1.
func TestMovedServerCanReturnToItsOldAddress(t *testing.T) {
	store := state.New()
	book := &addressBook{id: &identity{dir: t.TempDir()}, known: &knownServers{store: store}}
	book.moves.Store(&moves{"b": {From: "old:1", To: "new:1"}})
	for _, step := range []struct{ recorded, want string }{{"old:1", "new:1"}, {"new:1", "new:1"}, {"old:1", "old:1"}} {
		tx := store.Begin()
		tx.Put(&provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: "b"}, RaftAddress: step.recorded})
		if err := tx.Commit(); err != nil {
			t.Fatal(err)
		}
		store.Publish()
		if err := book.update(store.Read()); err != nil {
			t.Fatal(err)
		}
		if got := book.addressOf("b"); got != step.want {
			t.Errorf("with %s in its record, b is dialled at %s, want %s", step.recorded, got, step.want)
		}
	}
	if saved, err := book.id.readMoves(); saved["b"].To != "old:1" {
		t.Errorf("a restart would use %v (%v), want old:1", saved, err)
	}
}
