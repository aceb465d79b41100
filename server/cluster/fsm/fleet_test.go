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
		w.must(c)
		if got := w.store.Read().Pool("ci").GetSpec().GetSize(); got != want {
			t.Errorf("size %d, want %d", got, want)
		}
	}
	wantSizeAfter(scaledPool(1, 9), 1)
	stale := w.autoscaleTo(2)
	wantSizeAfter(w.autoscaleTo(7), 7)
	wantSizeAfter(scaledPool(1, 9), 7)
	wantSizeAfter(scaledPool(1, 4), 4)
	w.mustRefuse(errs.Conflict, stale)
	w.mustRefuse(errs.Conflict, scale("ci", 5))
}

func TestAutoscalingKeepsHaltAndHistory(t *testing.T) {
	w := newCluster(t)
	w.must(scaledPool(0, 8))
	w.must(scaledPool(0, 9))
	w.must(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "ci", Halted: new("broken")}}})
	for i := range uint32(2 * maxRevisions) {
		w.must(w.autoscaleTo(1 + i%2))
	}
	s := w.store.Read()
	if all := slices.Collect(s.Revisions("ci")); len(all) != 3 || all[0].GetGeneration() != 1 || s.Pool("ci").GetRollout().GetHalted() == "" {
		t.Errorf("rollout %v, revisions %v; want a halt, and 3 revisions from generation 1", s.Pool("ci").GetRollout(), all)
	}
}

func TestAutoscalingKeepsTheFailureOfAHalt(t *testing.T) {
	w := newCluster(t)
	w.must(scaledPool(1, 9))
	failure := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_CRASH_LOOP, Cause: "the runner crashes"}
	w.must(steer(&raftlogv1.SteerRollout{Pool: "ci", Halted: new("broken"), Failed: "ci-1", Failure: failure}))
	w.must(w.autoscaleTo(2))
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
		{"created without", put(pool("ci", 0)), 1, 0},
		{"added to an old pool", apply(0, 8), 100, 108},
		{"another field changed", apply(1, 8), 104, 108},
		{"changed", apply(1, 2), 107, 109},
		{"expiry planned before that", expire, 108, 109},
		{"restored", restore, 200, 201},
		{"paused", pause("wait"), 200, 201},
		{"expiry while paused", expire, 202, 201},
		{"removed", put(pool("ci", 1)), 202, 0},
	} {
		w.applyEntry(&raftlogv1.Entry{Requests: []*raftlogv1.Request{{Time: &timestamppb.Timestamp{Seconds: step.hour * 3600}, FeatureLevel: Level, Command: step.command}}})
		if got := w.store.Read().Pool("ci").GetFleet().GetExpires().GetSeconds() / 3600; got != step.expires {
			t.Fatalf("%s: expires at hour %d, want %d", step.what, got, step.expires)
		}
	}
}
