package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// MaxUnavailable returns how many machines of a pool the servers may take out of service at once.
func MaxUnavailable(p *provisionrv1.Pool) int {
	if s := p.GetSpec().GetSafety(); s != nil && s.MaxUnavailable != nil {
		return int(s.GetMaxUnavailable())
	}
	return max(1, int(p.GetSpec().GetSize())/4)
}

// Away counts a pool's machines, other than beside, that are out of service or allowed to interrupt service. Machines still being added
// by a scale-up do not count, except below [LevelProven], where they cannot be distinguished.
func (s *Snapshot) Away(p *provisionrv1.Pool, beside string) int {
	away, known := 0, s.FeatureLevel() >= LevelProven
	for slot := range s.SlotsOf(p.GetMetadata().GetName()) {
		status := s.Machine(slot.GetHolder()).GetStatus()
		switch {
		case !IsMember(p, slot.GetIndex()), slot.GetHolder() == beside && beside != "":
		case status.GetPhase() != provisionrv1.Phase_PHASE_READY:
			if slot.GetServed() || !known {
				away++
			}
		case status.GetReboot() != nil || status.GetTurn() != nil:
			away++
		}
	}
	return away
}

// Served reports whether a machine has been ready, so that something may depend on it.
func Served(m *provisionrv1.Machine) bool { return m.GetStatus().GetProvenGeneration() != 0 }
