package recipe

import (
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// machinePriorityPeriod is how long a pool's new machine takes priority over the baking of an image. A machine that needs longer to
// start is stuck for another reason than the capacity that a bake uses.
const machinePriorityPeriod = 10 * time.Minute

// Obstacle returns why the bake of a recipe cannot begin at a provider now, or "".
func Obstacle(s *state.Snapshot, r *Recipe, provider string, now time.Time) string {
	for _, b := range s.BakesAt(provider) {
		if b.GetLaunch() != nil {
			return fmt.Sprintf("a provider has one baking machine at a time, and %s of pool %s still exists", b.GetId(), b.GetPool())
		}
	}
	if err := s.Room(r.Pool); err != nil {
		return "there is no room for its machine: " + err.Error()
	}
	last := provisionrv1.Phase_PHASE_LAUNCHING
	if spec.OnHost(s.Provider(provider)) {
		last = provisionrv1.Phase_PHASE_CONVERGING // A converging machine would compete with the bake for the host's CPUs.
	}
	if m := Starting(s, provider, last, now); m != nil {
		return fmt.Sprintf("%s is %s and goes first, until %s at the latest",
			m.GetSpec().GetSlot(), state.PhaseName(m.GetStatus().GetPhase()), state.Moment(createdAt(m).Add(machinePriorityPeriod)))
	}
	return ""
}

// Starting returns the oldest machine at a provider that takes priority over a bake and has not passed the phase last, or nil. It skips
// pending machines that are blocked from getting their slot's data, because they make no requests to the provider.
func Starting(s *state.Snapshot, provider string, last provisionrv1.Phase, now time.Time) (oldest *provisionrv1.Machine) {
	for m := range s.Machines() {
		switch phase := m.GetStatus().GetPhase(); {
		case m.GetSpec().GetProvider() != provider, phase > last, now.Sub(createdAt(m)) >= machinePriorityPeriod:
		case oldest != nil && !createdAt(m).Before(createdAt(oldest)):
		case phase == provisionrv1.Phase_PHASE_PENDING && replace.By(s, m).Block != nil:
		default:
			oldest = m
		}
	}
	return oldest
}

func createdAt(m *provisionrv1.Machine) time.Time { return m.GetMetadata().GetCreated().AsTime() }

// DueAt returns when the image with a key is to be baked next: at once, unless it exists or its last bake failed.
func DueAt(s *state.Snapshot, provider, key string, rebakeAfter time.Duration) (at time.Time) {
	latest, ready := s.BakesOf(provider, key)
	if ready != nil {
		at = ready.GetCreated().AsTime().Add(rebakeAfter)
	}
	if latest.GetFailed() && RetryAt(latest).After(at) {
		at = RetryAt(latest)
	}
	return at
}
