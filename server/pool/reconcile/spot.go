package reconcile

import (
	"context"
	"slices"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// avoidFor is how long a type and zone are avoided as spot capacity after a machine was reclaimed there.
const avoidFor = 10 * time.Minute

// avoidIfReclaimed marks m's instance type and zone as avoided if the provider has reclaimed m's spot capacity. m may be nil. Machine
// records outlive avoidFor, so a new leader avoids the same choices.
func (k *market) avoidIfReclaimed(m *provisionrv1.Machine) {
	status := m.GetStatus()
	if !provider.Reclaims(status.GetNotice()) || !state.IsSpot(m) {
		return
	}
	until := time.Now().Add(avoidFor)
	if status.GetPhase() == provisionrv1.Phase_PHASE_GONE {
		until = status.GetSince().AsTime().Add(avoidFor)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if key := coolKey(m.GetSpec().GetProvider(), status.GetLaunch().GetChoice()); until.After(k.avoided[key]) {
		k.avoided[key] = until
	}
}

// chooseFor picks the instance type and zone for a launch, trying avoided choices last. When an on-demand machine is returning to spot
// capacity (a.SpotOnly), avoided choices are not tried at all, because that can wait.
func (k *market) chooseFor(a planner.Action, choices []*provisionrv1.Choice) (*provisionrv1.Choice, error) {
	var first, last []*provisionrv1.Choice
	k.mu.Lock()
	for _, c := range choices {
		switch avoided := time.Now().Before(k.avoided[coolKey(a.Provider, c)]); {
		case a.SpotOnly && (avoided || !c.GetSpot()):
		case avoided:
			last = append(last, c)
		default:
			first = append(first, c)
		}
	}
	k.mu.Unlock()
	if len(first)+len(last) == 0 {
		return nil, provider.Errorf(provider.NoCapacity, "the provider offers none but where it has just reclaimed machines")
	}
	return k.choose(a.Provider, slices.Concat(first, last))
}

// giveUpReturn terminates m, a spot machine that was meant to replace an on-demand machine but found no capacity. The on-demand machine
// keeps running, and planner.planReturnToSpot tries again later.
func (c executor) giveUpReturn(ctx context.Context, m *provisionrv1.Machine, err error) result {
	why := "this was only its spot replacement, which found no capacity; the machine on demand keeps running: " + err.Error()
	return result{err: c.propose(ctx, phaseCommand(planner.SetPhase(m, provisionrv1.Phase_PHASE_TERMINATING, why, time.Time{})))}
}
