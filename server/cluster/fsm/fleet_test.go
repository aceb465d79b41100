package fsm

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// scaledPool returns the command that applies the pool ci with autoscaling between the given sizes.
func scaledPool(least, most uint32) *raftlogv1.Command {
	o := pool("ci", 0)
	o.GetPool().Spec.Scaling = &provisionrv1.Scaling{Min: least, Max: most}
	return put(o)
}

func (w *fixture) autoscaleTo(size uint32) *raftlogv1.Command {
	m := w.store.Read().Pool("ci").GetMetadata()
	return &raftlogv1.Command{Kind: &raftlogv1.Command_Autoscale{Autoscale: &raftlogv1.Autoscale{Pool: "ci", Uid: m.GetUid(), Generation: m.GetGeneration(), Size: size}}}
}

// Safeguard: Applying keeps an automatically scaled size, unless it is outside the new min and max.
func TestApplyKeepsTheAutomaticSize(t *testing.T) {
	w := newCluster(t)
	wantSizeAfter := func(c *raftlogv1.Command, want uint32) {
		t.Helper()
		w.mustApply(c)
		if got := w.store.Read().Pool("ci").GetSpec().GetSize(); got != want {
			t.Errorf("size %d, want %d", got, want)
		}
	}
	wantSizeAfter(scaledPool(1, 9), 1)
	stale := w.autoscaleTo(2)
	wantSizeAfter(w.autoscaleTo(7), 7)
	wantSizeAfter(scaledPool(1, 9), 7)
	wantSizeAfter(scaledPool(1, 4), 4)
	w.mustRefuse(errs.Conflict, stale)          // It was decided for an earlier generation.
	w.mustRefuse(errs.Conflict, scale("ci", 5)) // The maximum is 4.
}

// Automatic resizes neither resume a halted rollout nor fill the history. The two applied specs and the latest resize remain.
func TestAutoscalingKeepsHaltAndHistory(t *testing.T) {
	w := newCluster(t)
	w.mustApply(scaledPool(0, 8))
	w.mustApply(scaledPool(0, 9))
	w.mustApply(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "ci", Halted: new("broken")}}})
	for i := range uint32(2 * maxRevisions) {
		w.mustApply(w.autoscaleTo(1 + i%2))
	}
	s := w.store.Read()
	if all := slices.Collect(s.Revisions("ci")); len(all) != 3 || all[0].GetGeneration() != 1 || s.Pool("ci").GetRollout().GetHalted() == "" {
		t.Errorf("rollout %v, revisions %v; want a halt, and 3 revisions from generation 1", s.Pool("ci").GetRollout(), all)
	}
}

func TestAutoscalingKeepsTheFailureOfAHalt(t *testing.T) {
	w := newCluster(t)
	w.mustApply(scaledPool(1, 9))
	failure := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP, Cause: "the runner crashes"}
	w.mustApply(steer(&raftlogv1.SteerRollout{Pool: "ci", Halted: new("broken"), Failed: "ci-1", Failure: failure}))
	w.mustApply(w.autoscaleTo(2))
	if got := w.store.Read().Pool("ci").GetRollout(); got.GetFailure().GetCause() != failure.Cause {
		t.Errorf("got the rollout %v, want it to keep its failure", got)
	}
}

// Safeguard: A ttl counts from when it was set, not from the pool's creation.
func TestTTLCountsFromItsLastChange(t *testing.T) {
	w := newCluster(t)
	apply := func(size uint32, hours time.Duration) *raftlogv1.Command {
		o := pool("ci", size)
		o.GetPool().Spec.Ttl = durationpb.New(hours * time.Hour)
		return put(o)
	}
	pause := func(why string) *raftlogv1.Command {
		return &raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "ci", Paused: &why}}}
	}
	expire := &raftlogv1.Command{Kind: &raftlogv1.Command_ExpirePool{ExpirePool: &raftlogv1.ExpirePool{Pool: "ci"}}}
	restore := &raftlogv1.Command{Kind: &raftlogv1.Command_BeginIncarnation{BeginIncarnation: &raftlogv1.BeginIncarnation{Incarnation: 2}}}
	for _, step := range []struct {
		what          string
		command       *raftlogv1.Command
		hour, expires int64
	}{
		// Each command is applied at the given hour. expires is the hour at which the pool then expires, or 0 for never.
		{what: "created without a ttl", command: put(pool("ci", 0)), hour: 1},
		{what: "ttl of 8 hours added", command: apply(0, 8), hour: 100, expires: 108},
		{what: "only the size changed", command: apply(1, 8), hour: 104, expires: 108},
		{what: "ttl changed to 2 hours", command: apply(1, 2), hour: 107, expires: 109},
		{what: "expiry at the old time is refused", command: expire, hour: 108, expires: 109},
		{what: "a restore grants another hour", command: restore, hour: 200, expires: 201},
		{what: "paused", command: pause("wait"), hour: 200, expires: 201},
		{what: "expiry while paused is refused", command: expire, hour: 202, expires: 201},
		{what: "ttl removed", command: put(pool("ci", 1)), hour: 202},
	} {
		w.applyEntry(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{Time: &timestamppb.Timestamp{Seconds: step.hour * 3600}, FeatureLevel: Level, Command: step.command}}})
		if got := w.store.Read().Pool("ci").GetFleet().GetExpires().GetSeconds() / 3600; got != step.expires {
			t.Fatalf("%s: expires at hour %d, want %d", step.what, got, step.expires)
		}
	}
}
