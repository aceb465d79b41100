package state

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The states of the job, such as a CI build, that a machine of a pool with spec.jobs is running.
const (
	JobIdle    = "idle"
	JobBusy    = "busy"
	JobDone    = "done"
	JobUnknown = "unknown"
)

// MayBeBusy reports whether a machine is running a job, or is ready and has an unknown job state.
func MayBeBusy(m *provisionrv1.Machine) bool {
	job := m.GetStatus().GetJob().GetState()
	isReady := m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY
	return job == JobBusy || (job == JobUnknown && isReady)
}

// SizeAfterApply returns the size that a pool has after the spec wanted is applied. present is the stored pool, or nil for a new pool.
// An expired pool stays empty unless its TTL changes, and an autoscaled pool keeps its current size within the new bounds.
func SizeAfterApply(present *provisionrv1.Pool, wanted *provisionrv1.PoolSpec) uint32 {
	if present.GetFleet().GetExpired() && proto.Equal(present.GetSpec().GetTtl(), TTL(wanted)) {
		return 0
	}
	size, scaling := wanted.GetSize(), wanted.GetScaling()
	autoscalerOwnsSize := scaling != nil && present != nil
	if wanted.GetKeepSize() || autoscalerOwnsSize {
		size = present.GetSpec().GetSize()
	}
	if scaling != nil {
		size = min(max(size, scaling.GetMin()), scaling.GetMax())
	}
	return size
}

// Reverted returns the spec that undoing a rollout applies: the earlier spec with the current size, protection, lifetimes, jobs,
// scaling and bake settings. An undo must not bring back a TTL or a smaller maximum, or stop protecting jobs or data.
func Reverted(current, earlier *provisionrv1.PoolSpec) *provisionrv1.PoolSpec {
	s := spec.WithProtection(earlier, current.GetSafety().GetProtect())
	keep := proto.CloneOf(current)
	s.Size, s.Scaling = keep.Size, keep.Scaling
	s.Ttl, s.MachineTtl = keep.Ttl, keep.MachineTtl
	s.Jobs = keep.Jobs
	s.Bake, s.RebakeAfter = keep.Bake, keep.RebakeAfter
	if keep.GetRollout().GetMustDrain() {
		s.Rollout = cmp.Or(s.Rollout, &provisionrv1.RolloutPolicy{})
		s.Rollout.MustDrain = new(true)
	} else if OptsOutOfDrain(s) && !OptsOutOfDrain(keep) {
		s.Rollout.MustDrain = nil
	}
	if least := keep.GetSafety().GetKeepAtLeast(); least > s.GetSafety().GetKeepAtLeast() {
		s.Safety = cmp.Or(s.Safety, &provisionrv1.Safety{})
		s.Safety.KeepAtLeast = least
	}
	return s
}

// Paused reports whether rollouts are paused for the pool or for the whole cluster.
func (s *Snapshot) Paused(p *provisionrv1.Pool) bool {
	return s.Cluster().GetPaused() != "" || p.GetRollout().GetPaused() != ""
}

// EndOfLife returns when a machine's lifetime ends. ok is false if it has no limit, or has not been ready yet.
func EndOfLife(p *provisionrv1.Pool, m *provisionrv1.Machine) (end time.Time, ok bool) {
	ttl := MachineTTL(p.GetSpec())
	if ttl == nil || !Served(m) {
		return time.Time{}, false
	}
	return m.GetStatus().GetLaunchedAt().AsTime().Add(ttl.AsDuration()), true
}

// WithSizes returns the objects with each pool's size set to its [SizeAfterApply], and keepSize cleared. Only the pools that change are
// copied.
func (s *Snapshot) WithSizes(objects []*provisionrv1.Object) []*provisionrv1.Object {
	objects = slices.Clone(objects)
	for i, o := range objects {
		p := o.GetPool()
		if size := SizeAfterApply(s.Pool(p.GetMetadata().GetName()), p.GetSpec()); p.GetSpec().GetKeepSize() || size != p.GetSpec().GetSize() {
			p = proto.CloneOf(p)
			p.Spec.KeepSize, p.Spec.Size = false, size
			objects[i] = &provisionrv1.Object{Kind: &provisionrv1.Object_Pool{Pool: p}}
		}
	}
	return objects
}

// Spent reports whether a single-use machine has finished its job.
func Spent(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	return len(pool.GetSpec().GetJobs().GetDone()) > 0 && m.GetStatus().GetJob().GetState() == JobDone
}
