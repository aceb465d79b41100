package reconcile_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: During a pause, a correction reaches only the machines that the unfinished rollout broke.
func TestCorrectionGetsPastAPause(t *testing.T) {
	// apply(n) gives the pool n files, and Crashes makes the service crash with that configuration. Generation 2 of the spec thus
	// crashes on web-1, the canary. After all rollouts are paused, the fix (generation 3) must reach web-1 only.
	c := reconciletest.Config{Crashes: map[int]time.Duration{2: time.Second}}
	withPool(t, c, 3, rollout(nil), func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		apply(2)
		waitForOutcome(w)
		if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Paused: new("a freeze")}}}); err != nil {
			t.Fatal(err)
		}
		apply(3)
		time.Sleep(time.Hour)
		var got []uint64
		for _, m := range w.Machines("web") {
			got = append(got, m.GetStatus().GetProvenGeneration())
		}
		if want := []uint64{3, 1, 1}; !slices.Equal(got, want) {
			t.Errorf("got the proven generations %v, want %v", got, want)
		}
	})
}

// If the spec that an undo returns to fails too, the rollout halts instead of being undone again.
func TestFailingUndoHalts(t *testing.T) {
	c := reconciletest.Config{Crashes: map[int]time.Duration{3: time.Second}}
	policy := rollout(&provisionrv1.RolloutPolicy{OnFailure: "undo"})
	withPool(t, c, 3, policy, func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		// Generation 2 crashes and is undone by generation 3. Generation 4 is healthy.
		apply(3)
		w.Until("it is undone", func(s *state.Snapshot) bool { return s.Revision("web", 3).GetProven() })
		apply(2)
		w.Until("the next is proven", func(s *state.Snapshot) bool { return s.Revision("web", 4).GetProven() })
		// Undo to the crashing generation 2, as an operator might.
		back := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web"}, Spec: w.Read().Revision("web", 2).GetSpec()}
		undo := &raftlogv1.ApplyObjects{Objects: []*provisionrv1.Object{state.ObjectOf(back)}, Undo: &provisionrv1.Undo{To: 2}}
		if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: undo}}); err != nil {
			t.Fatal(err)
		}
		w.Until("the undo halts", func(s *state.Snapshot) bool { return s.Pool("web").GetRollout().GetHalted() != "" })
	})
}

// Changing a secret is rolled out like a change of the spec. Generation 2 uses revision 1 of the secret, generation 3 gets revision 2
// and crashes, and the automatic undo (generation 4) must go back to revision 1.
func TestFailingSecretIsUndone(t *testing.T) {
	edit := func(s *provisionrv1.PoolSpec) {
		s.Rollout = &provisionrv1.RolloutPolicy{OnFailure: "undo"}
		s.Files = []*provisionrv1.File{{Path: "/etc/password", Secret: "db"}}
	}
	c := reconciletest.Config{Crashes: map[int]time.Duration{3: time.Second}} // The key is the number of files plus the secret's revision.
	withPool(t, c, 3, rollout(nil), func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, _ func(int)) {
		set := func(revision uint64) {
			secret := &provisionrv1.Secret{Metadata: &provisionrv1.Metadata{Name: "db"}, Revision: revision, KeyVersion: 1, Ciphertext: []byte("x")}
			if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_PutSecret{PutSecret: &raftlogv1.PutSecret{Secret: secret}}}); err != nil {
				t.Fatal(err)
			}
		}
		set(1)
		w.Pool("web", 3, edit)
		waitForOutcome(w)
		set(2)
		w.Until("it is undone", func(s *state.Snapshot) bool { return s.Revision("web", 4).GetProven() })
		s := w.Read()
		got := s.Revision("web", 4)
		if s.SecretRevision(got, "db") != 1 || !strings.HasPrefix(got.GetUndo().GetReason(), "secret db changed") {
			t.Errorf("got %v, want revision 1 of the secret, and it named as the cause", got)
		}
	})
}
