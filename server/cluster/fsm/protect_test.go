package fsm

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// withProtection sets safety.protect in the pool that a command applies.
func withProtection(c *raftlogv1.Command) *raftlogv1.Command {
	c.GetApplyObjects().Objects[0].GetPool().Spec.Safety = &provisionrv1.Safety{Protect: true}
	return c
}

// Safeguard: A protected pool is neither deleted nor shrunk until a separate change lifts the protection.
func TestProtectionRefusesLosses(t *testing.T) {
	for name, loss := range map[string]*raftlogv1.Command{
		"delete pool":     remove("pools", "ci"),
		"delete machine":  remove("machines", "m1"),
		"remove machine":  {Kind: &raftlogv1.Command_RemoveMachine{RemoveMachine: &raftlogv1.RemoveMachine{Id: "m1"}}},
		"scale":           scale("ci", 1),
		"lift and shrink": put(pool("ci", 1)),
		"a lower maximum": scaledPool(0, 1),
	} {
		t.Run(name, func(t *testing.T) {
			w := newCluster(t)
			w.mustApply(withProtection(put(pool("ci", 2))))
			w.addReadyMachine("m1", "ci", 1)
			if err := w.mustRefuse(errs.Conflict, loss); !strings.Contains(err.Hint, "`provisionr unprotect ci`") {
				t.Errorf("%v has the hint %q, want the unprotect command", err, err.Hint)
			}
			// Applying the pool without safety.protect lifts the protection, and the same command then succeeds.
			w.mustApply(put(pool("ci", 2)))
			w.mustApply(loss)
		})
	}
}

func TestOneChangeCannotShrinkAndProtect(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("ci", 2)))
	w.mustRefuse(errs.Conflict, withProtection(put(pool("ci", 1))))
}

func TestProtectedPoolOnlyScalesUp(t *testing.T) {
	w := newCluster(t)
	w.mustApply(withProtection(scaledPool(1, 9)))
	w.mustApply(w.autoscaleTo(3))
	w.mustRefuse(errs.Conflict, w.autoscaleTo(2))
}

func TestProtectionChangesDuringAHaltAndPauseWithoutEndingThem(t *testing.T) {
	w := newCluster(t)
	w.mustApply(put(pool("ci", 1)))
	w.addReadyMachine("m1", "ci", 1)
	haltAndPause := &raftlogv1.SteerRollout{Pool: "ci", Halted: new("broken"), Paused: new("night")}
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: haltAndPause}})
	w.mustApply(withProtection(put(pool("ci", 1))))
	w.mustRefuse(errs.Conflict, remove("machines", "m1"))
	w.mustApply(put(pool("ci", 1)))
	w.mustApply(remove("machines", "m1"))
	if r := w.store.Read().Pool("ci").GetRollout(); r.GetHalted() == "" || r.GetPaused() == "" {
		t.Errorf("the rollout is %v, want it halted and paused", r)
	}
}

// Safeguard: A protected pool does not expire, and its ttl counts from the start when the protection is lifted.
func TestProtectionSuspendsTheTTL(t *testing.T) {
	w := newCluster(t)
	poolWithTTL := func() *raftlogv1.Command {
		o := pool("ci", 1)
		o.GetPool().Spec.Ttl = durationpb.New(time.Hour)
		return put(o)
	}
	w.mustApply(poolWithTTL())
	first := w.store.Read().Pool("ci").GetFleet().GetExpires().AsTime()
	w.mustApply(withProtection(poolWithTTL()))
	if end := w.store.Read().Pool("ci").GetFleet().GetExpires(); end != nil {
		t.Errorf("the protected pool expires at %v", end.AsTime())
	}
	w.mustApply(poolWithTTL())
	if end := w.store.Read().Pool("ci").GetFleet().GetExpires().AsTime(); !end.After(first) {
		t.Errorf("the pool expires at %v, want later than %v", end, first)
	}
}
