package fsm

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

func sealedKey(version uint64, wrapped string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutSealedKey{PutSealedKey: &raftlogv1.PutSealedKey{
		Key: &raftlogv1.SealedKey{Version: version, Wrapped: map[string][]byte{wrapped: {1}}}}}}
}

// Two servers that join at once each derive a new version of the data key record from the same version. The second update must be
// refused.
func TestSealedKeyIsNotOverwritten(t *testing.T) {
	w := newCluster(t)
	w.mustRefuse(errs.Invalid, sealedKey(0, "s1"))
	w.mustApply(sealedKey(1, "s1"))
	w.mustApply(sealedKey(2, "s2"))
	// Repeating an identical update is harmless, but different content needs a higher version.
	w.mustApply(sealedKey(2, "s2"))
	w.mustRefuse(errs.Conflict, sealedKey(2, "s3"))
	w.mustRefuse(errs.Conflict, sealedKey(1, "s1"))
	w.mustApply(sealedKey(3, "s3"))
	if key := w.store.Read().SealedKey(); key.GetVersion() != 3 || key.GetWrapped()["s3"] == nil {
		t.Errorf("key = %v, want version 3 wrapped for s3", key)
	}
}

func putServer(name string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{
		Member: &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: name}, FeatureLevel: Level}}}}
}

// Each server reserves the DNS name ns-NAME in every zone, which conflicts with pools, machines, aliases and records of that name.
func TestNameServersHaveNames(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("ns-taken", 0)))
	w.mustApply(put(pool("ns", 2)))
	// ns-taken is a pool, ns-1 is a machine of the pool ns, and the last name would exceed the 63 bytes of a DNS label.
	for _, name := range []string{"taken", "1", strings.Repeat("a", 61)} {
		if err := w.apply(putServer(name))[0].Err; err == nil {
			t.Errorf("server %s is a member although it cannot have its name", name)
		}
	}
	w.mustApply(putServer("s1"))
	w.mustApply(putServer("s1"))
	w.mustApply(put(zone("late", "late.internal")))
	w.mustRefuse(errs.Conflict, put(zone("static", "static.internal", "ns-s1")))
	in := func(zone string, p *provisionrv1.Object) *raftlogv1.Command {
		p.GetPool().Spec.Zone = zone
		return put(p)
	}
	w.mustRefuse(errs.Conflict, put(pool("ns-s1", 1)))
	w.mustRefuse(errs.Conflict, in("late", pool("web", 1, "ns-s1")))

	// The name registry is rebuilt when a snapshot is restored.
	again := newFixture(t)
	if err := again.fsm.Restore(bytes.NewReader(w.snapshot())); err != nil {
		t.Fatal(err)
	}
	if owner := again.store.Read().NameOwner("late", "ns-s1"); owner == nil || owner.Kind != state.OwnerMember || owner.Owner != "s1" {
		t.Errorf("owner after a restore: %v, want server s1", owner)
	}

	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMember{RemoveMember: &raftlogv1.RemoveMember{Name: "s1"}}})
	w.mustApply(put(pool("ns-s1", 1)))
}

// A domain is refused if a machine's name within it could exceed the DNS length limit.
func TestLongNames(t *testing.T) {
	w := newCluster(t)
	label := strings.Repeat("a", 62)
	w.mustApply(put(zone("long", label+"."+label+"."+label)))
	w.mustRefuse(errs.Invalid, put(zone("longer", label+"."+label+"."+label+".bc")))
}

// A machine may report proofs (results of checks) only about itself and other machines of its pool, and only up to the per-observer
// limits.
func TestProofsOfOthers(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("a", 2), pool("b", 1)))
	w.addReadyMachine("m-1", "a", 1)
	w.addReadyMachine("m-2", "a", 2)
	w.addReadyMachine("m-3", "b", 1)
	report := func(by, about string, from, to int) {
		c := &raftlogv1.ReportMachine{Id: by}
		for i := from; i < to; i++ {
			c.Proofs = append(c.Proofs, &provisionrv1.Proof{Machine: about, Assumption: fmt.Sprintf("x%d", i), State: provisionrv1.ProofState_PROOF_STATE_PROVEN})
		}
		w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: c}})
	}
	report("m-3", "m-1", 0, 1)
	report("m-2", "m-1", 0, 2000)
	report("m-1", "m-1", 0, 2000)
	got := map[string]int{}
	for p := range w.store.Read().Proofs("m-1") {
		got[p.GetObserver()]++
	}
	if got["m-3"] != 0 || got["m-2"] != maxPeerProofs || got["m-1"] != maxOwnProofs {
		t.Errorf("proofs by observer: %v, want maxOwnProofs by m-1, maxPeerProofs by m-2 and none by m-3", got)
	}
}
