package reconcile

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// population summarizes a provider's machines, to choose how often to list them.
type population struct {
	machines int
	// changing counts the machines that are starting or stopping, which need frequent lists.
	changing int
}

// census counts the machines of each provider incrementally, from the differences between snapshots. The zero value is ready to use.
type census struct {
	snapshot    *state.Snapshot
	populations map[string]population
}

// update returns the populations in snapshot s, by provider. The map is valid until the next call. It calls onChange for each machine that
// may have changed since the last call, ignoring progress reports, and with nil for a removed machine.
func (c *census) update(s *state.Snapshot, onChange func(*provisionrv1.Machine)) map[string]population {
	before := c.snapshot
	c.snapshot = s
	if before != nil {
		if writes, known := s.Diff(before.Mark()); known {
			for _, w := range writes {
				if w.Table == state.TableMachines && !w.Progress {
					c.count(before.Machine(w.Name()), -1)
					c.count(s.Machine(w.Name()), 1)
					onChange(s.Machine(w.Name()))
				}
			}
			return c.populations
		}
	}
	c.populations = map[string]population{}
	for m := range s.Machines() {
		c.count(m, 1)
		onChange(m)
	}
	return c.populations
}

// count adds a machine, which may be nil, n times.
func (c *census) count(m *provisionrv1.Machine, n int) {
	p := c.populations[m.GetSpec().GetProvider()]
	switch m.GetStatus().GetPhase() {
	case provisionrv1.Phase_PHASE_UNSPECIFIED, provisionrv1.Phase_PHASE_GONE:
		return
	// In this case and the next, the machine is counted but is neither starting nor stopping.
	case provisionrv1.Phase_PHASE_PENDING, provisionrv1.Phase_PHASE_FAILED:
	case provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_DEGRADED:
	default:
		p.changing += n
	}
	if p.machines += n; p.machines == 0 {
		delete(c.populations, m.GetSpec().GetProvider())
		return
	}
	c.populations[m.GetSpec().GetProvider()] = p
}
