package state

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The states of a machine's job.
const (
	JobIdle    = "idle"
	JobBusy    = "busy"
	JobDone    = "done"
	JobUnknown = "unknown"
)

// MayBeBusy reports whether a machine is running a job, or is in service and cannot tell.
func MayBeBusy(m *provisionrv1.Machine) bool {
	job := m.GetStatus().GetJob().GetState()
	return job == JobBusy || job == JobUnknown && m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY
}

// SizeAfterApply returns the size of a pool once a spec is applied to it. present is nil for a new pool.
func SizeAfterApply(present *provisionrv1.Pool, wanted *provisionrv1.PoolSpec) uint32 {
	if present.GetFleet().GetExpired() && proto.Equal(present.GetSpec().GetTtl(), TTL(wanted)) {
		return 0
	}
	size, scaling := wanted.GetSize(), wanted.GetScaling()
	if wanted.GetKeepSize() || scaling != nil && present != nil {
		size = present.GetSpec().GetSize()
	}
	if scaling != nil {
		size = min(max(size, scaling.GetMin()), scaling.GetMax())
	}
	return size
}

// Reverted returns an earlier spec with the current size, protection, lifetimes, jobs and scaling. Undoing a rollout must not bring back
// a ttl or a smaller maximum, or stop protecting jobs or data.
func Reverted(current, earlier *provisionrv1.PoolSpec) *provisionrv1.PoolSpec {
	s, keep := spec.WithProtection(earlier, current.GetSafety().GetProtect()), proto.CloneOf(current)
	s.Size, s.Ttl, s.MachineTtl, s.Jobs, s.Scaling = keep.Size, keep.Ttl, keep.MachineTtl, keep.Jobs, keep.Scaling
	s.Bake, s.RebakeAfter = keep.Bake, keep.RebakeAfter
	if keep.GetRollout().GetMustDrain() {
		s.Rollout = cmp.Or(s.Rollout, &provisionrv1.RolloutPolicy{})
		s.Rollout.MustDrain = true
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

// WithSizes returns the objects with the sizes of pools that keep theirs or scale automatically. The other objects are shared.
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

// Spent reports whether a machine has served its only job.
func Spent(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	return len(pool.GetSpec().GetJobs().GetDone()) > 0 && m.GetStatus().GetJob().GetState() == JobDone
}
