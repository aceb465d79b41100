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

// Obstacle returns the reason why the image that r describes cannot be baked (built) at a provider now, or "" if baking can begin.
// Baking needs a temporary machine, so it waits while another baking machine exists, while there is no capacity, and while a pool's new
// machine is starting.
func Obstacle(s *state.Snapshot, r *Recipe, provider string, now time.Time) string {
	for _, b := range s.BakesAt(provider) {
		if b.GetLaunch() != nil {
			return fmt.Sprintf("a provider has one baking machine at a time, and %s of pool %s still exists", b.GetId(), b.GetPool())
		}
	}
	if err := s.CheckRoomForMachine(r.Pool); err != nil {
		return "there is no room for its machine: " + err.Error()
	}
	lastPhase := provisionrv1.Phase_PHASE_LAUNCHING
	if spec.OnHost(s.Provider(provider)) {
		lastPhase = provisionrv1.Phase_PHASE_CONVERGING // A converging machine would compete with the bake for the host's CPUs.
	}
	if m := Starting(s, provider, lastPhase, now); m != nil {
		return fmt.Sprintf("%s is %s and goes first, until %s at the latest",
			m.GetSpec().GetSlot(), state.PhaseName(m.GetStatus().GetPhase()), state.Moment(createdAt(m).Add(machinePriorityPeriod)))
	}
	return ""
}

// Starting returns the oldest machine at a provider that is still starting, and so takes priority over a bake, or nil. A machine is
// starting if it is younger than machinePriorityPeriod and its phase is at most lastPhase. A pending machine that cannot get the disks
// of the machine it replaces is skipped, because it makes no requests to the provider.
func Starting(s *state.Snapshot, provider string, lastPhase provisionrv1.Phase, now time.Time) (oldest *provisionrv1.Machine) {
	for m := range s.Machines() {
		switch phase := m.GetStatus().GetPhase(); {
		// The empty cases skip m. Here it is at another provider, or does not count as starting.
		case m.GetSpec().GetProvider() != provider, phase > lastPhase, now.Sub(createdAt(m)) >= machinePriorityPeriod:
		case oldest != nil && !createdAt(m).Before(createdAt(oldest)):
		// The machine cannot get its predecessor's disks.
		case phase == provisionrv1.Phase_PHASE_PENDING && replace.By(s, m).Block != nil:
		default:
			oldest = m
		}
	}
	return oldest
}

func createdAt(m *provisionrv1.Machine) time.Time { return m.GetMetadata().GetCreated().AsTime() }

// DueAt returns when the image identified by key must next be baked. An existing image is due rebakeAfter after its bake began, and a
// failed bake is not retried before its backoff ends. If neither applies, DueAt returns the zero time, which means immediately.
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
