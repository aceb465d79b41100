package fsm

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// withSecret returns a command that applies a pool of three machines with the secret db in a file.
func withSecret(name, timezone string) *raftlogv1.Command {
	o := pool(name, 3)
	o.GetPool().Spec.Files, o.GetPool().Spec.Timezone = []*provisionrv1.File{{Path: "/a", Secret: "db"}}, timezone
	return put(o)
}

// newPoolWithSecret returns a cluster whose pool zk has three machines on generation 2 (the second version of its spec), which uses
// revision 1 of the secret db. Setting the secret again creates generation 3, which is delivered to groups of machines (waves) like any
// other change.
func newPoolWithSecret(t *testing.T) *fixture {
	w := newServingPool(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.setSecret()
	w.mustApply(withSecret("zk", ""))
	w.rollOutAndProve()
	return w
}

func (w *fixture) nextValue() *raftlogv1.Command {
	s := w.store.Read()
	return putSecret(secret("db", s.LastSecret("db").GetRevision()+1, s.SealedKey().GetNewest(), "sealed"))
}

func (w *fixture) setSecret() { w.mustApply(w.nextValue()) }

func undoTo(generation uint64) *raftlogv1.Command {
	c := withSecret("zk", "")
	c.GetApplyObjects().Undo = &provisionrv1.Undo{To: generation}
	return c
}

// wantValues checks which revisions of the secret db are assigned to m-1, m-2, m-3 and a new machine, in that order.
func (w *fixture) wantValues(when string, want [4]uint64) {
	s, got := w.store.Read(), w.wantedGenerations()
	for i, generation := range got {
		got[i] = s.SecretAt("db", s.SecretRevision(s.Revision("zk", generation), "db")).GetRevision()
	}
	if got != want {
		w.t.Fatalf("%s: got the revisions %v of the secret, want %v", when, got, want)
	}
}

// Safeguard: A secret's new value rolls out in waves.
func TestSecretRollsOutInWaves(t *testing.T) {
	w := newPoolWithSecret(t)
	w.setSecret()
	w.wantValues("at first", [4]uint64{1, 1, 1, 1})
	w.mustApply(release(3, "m-2"))
	w.wantValues("in the first wave", [4]uint64{1, 2, 1, 1})
	w.mustApply(release(3))
	w.wantValues("in the last wave", [4]uint64{2, 2, 2, 2})
}

// After an undo, the pool keeps the secret's old value through unrelated changes. Only setting the secret again, even to the same
// value, delivers the new value. That does not affect another pool that already has it.
func TestUndoneValueReturnsOnlyWhenItIsSet(t *testing.T) {
	w := newPoolWithSecret(t)
	w.mustApply(withSecret("other", ""))
	w.setSecret()
	w.rollOutAndProve()
	w.mustApply(undoTo(2))
	w.wantValues("after the undo", [4]uint64{1, 1, 1, 1})
	for _, c := range []*raftlogv1.Command{withSecret("zk", ""), withSecret("zk", "Europe/Rome"), scale("zk", 4)} {
		w.mustApply(c)
		w.rollOutAndProve()
		w.wantValues("after another change", [4]uint64{1, 1, 1, 1})
	}
	again := w.nextValue()
	again.GetPutSecret().SameValue = true
	w.mustApply(again)
	w.rollOutAndProve()
	w.wantValues("after it was set again", [4]uint64{2, 2, 2, 2})
	if got := w.store.Read().Revision("other", 2); got == nil || len(got.GetSecrets()) > 0 || w.store.Read().Revision("other", 3) != nil {
		t.Errorf("got %v, want the other pool to have the new value as its generation 2, and no other", got)
	}
}

// If a pool refers to a secret that does not exist yet, creating the secret starts no further generation.
func TestFirstValueCompletesTheGenerationThatNeedsIt(t *testing.T) {
	w := newServingPool(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.mustApply(withSecret("zk", ""))
	w.mustApply(release(2, "m-1"))
	w.setSecret()
	if got, want := w.wantedGenerations(), [4]uint64{2, 1, 1, 1}; got != want || w.store.Read().Revision("zk", 3) != nil {
		t.Errorf("got generations %v, want %v and no newer one", got, want)
	}
}

// A new value of a secret clears a halt that a failed machine caused, but not a halt without a failed machine (an abort).
func TestSecretCorrectsAFailureButOverrulesNoAbort(t *testing.T) {
	for failed, want := range map[string]string{"zk-1": "", "": "stopped"} {
		w := newPoolWithSecret(t)
		w.mustApply(withSecret("zk", "Europe/Rome"))
		w.mustApply(steer(&raftlogv1.SteerRollout{Pool: "zk", Halted: new("stopped"), Failed: failed}))
		w.setSecret()
		if got := w.store.Read().Pool("zk").GetRollout().GetHalted(); got != want {
			t.Errorf("halted by %q: got the halt %q, want %q", failed, got, want)
		}
	}
}

// Safeguard: A secret's earlier value is never dropped while machines use it.
func TestEarlierValuesAreBounded(t *testing.T) {
	w := newPoolWithSecret(t)
	for range 3 * maxEarlierValues {
		w.setSecret()
	}
	w.wantValues("after many values", [4]uint64{1, 1, 1, 1})
	if n := len(w.store.Read().Secret("db").GetEarlier()); n > maxEarlierValues {
		t.Errorf("got %d earlier values, want at most %d", n, maxEarlierValues)
	}
}

func TestEarlierValuesGoWithTheirLastUse(t *testing.T) {
	w := newCluster(t)
	w.mustApply(putDataKeys(1, 1, 1))
	w.setSecret()
	w.mustApply(withSecret("a", ""))
	w.mustApply(withSecret("b", ""))
	w.setSecret()
	for _, step := range []struct {
		pool string
		left int
	}{{"a", 1}, {"b", 0}} {
		w.mustApply(remove("pools", step.pool))
		if got := len(w.store.Read().Secret("db").GetEarlier()); got != step.left {
			t.Errorf("without pool %s: got %d earlier values, want %d", step.pool, got, step.left)
		}
	}
}

// The data key encrypts secrets. Replacing data key 1 with 2 is refused unless both revisions of the secret are re-encrypted.
func TestDataKeyLeavesNoEarlierValueBehind(t *testing.T) {
	w := newPoolWithSecret(t)
	w.setSecret()
	w.mustRefuse(errs.Conflict, putDataKeys(2, 2, 2, secret("db", 2, 2, "new")))
	w.mustApply(putDataKeys(2, 2, 2, secret("db", 2, 2, "new"), secret("db", 1, 2, "resealed")))
	if got := w.store.Read().SecretAt("db", 1); string(got.GetCiphertext()) != "resealed" {
		t.Errorf("got %v, want it resealed", got)
	}
}

// At the base feature level, a new value (revision 2) reaches all machines at once. After the upgrade, revision 3 waits for a rollout.
func TestValueFromBeforeAnUpgradeIsKept(t *testing.T) {
	w, begin := newFixture(t), initCommand()
	begin.GetInitCluster().Cluster.FeatureLevel = replay.BaseLevel
	w.mustApply(begin)
	w.mustApply(putDataKeys(1, 1, 1))
	w.setSecret()
	w.mustApply(withSecret("zk", ""))
	for i, id := range []string{"m-1", "m-2", "m-3"} {
		w.addReadyMachine(id, "zk", uint32(i+1))
	}
	w.setSecret()
	w.wantValues("before the upgrade", [4]uint64{2, 2, 2, 2})
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SetFeatureLevel{SetFeatureLevel: &raftlogv1.SetFeatureLevel{Level: Level}}})
	w.setSecret()
	w.wantValues("after the upgrade", [4]uint64{2, 2, 2, 2})
}
