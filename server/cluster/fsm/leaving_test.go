package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/lasting"
	"github.com/provisionr/provisionr/server/state/replay"
)

// withAttributedUser returns a cluster in which "tester" created the user "old" before, and the user "new" after, the upgrade to the
// feature level that records attributions (who created what).
func withAttributedUser(t *testing.T) *fixture {
	w := clusterUnder(t, replay.AccessOutlivesUsers)
	w.mustApply(put(user("old", provisionrv1.Role_ROLE_VIEWER)))
	w.mustApply(raiseTo(uint32(replay.AccessOutlivesUsers)))
	w.mustApply(put(user("new", provisionrv1.Role_ROLE_VIEWER)))
	return w
}

func (w *fixture) expectAttributions(want ...string) {
	var got []string
	for row := range w.store.Read().Attributions("tester") {
		got = append(got, row.Name)
	}
	if !slices.Equal(got, want) {
		w.t.Fatalf("the attributions are %q, want %q", got, want)
	}
}

func TestAttributionsBeginAtTheirLevelAndAreSaved(t *testing.T) {
	restored := newFixture(t)
	if err := restored.fsm.Restore(bytes.NewReader(withAttributedUser(t).snapshot())); err != nil {
		t.Fatal(err)
	}
	restored.expectAttributions("new")
}

// Once the table has pruneAttributionsEvery rows, the next attribution prunes the rows whose objects do not exist, here the tokens.
func TestAttributionsOfEndedThingsAreDropped(t *testing.T) {
	w := withAttributedUser(t)
	tx := w.store.Begin()
	for i := range pruneAttributionsEvery - 1 {
		tx.Put(&raftlogv1.Attribution{User: "tester", Kind: lasting.Token, Name: fmt.Sprint(i), Identity: "deleted"})
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	w.mustApply(put(user("newer", provisionrv1.Role_ROLE_VIEWER)))
	w.expectAttributions("new", "newer")
}
