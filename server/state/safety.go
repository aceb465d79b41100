package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// MaxUnavailable is how many machines of a pool may be unready at once by our own doing.
func MaxUnavailable(p *provisionrv1.Pool) int {
	if s := p.GetSpec().GetSafety(); s != nil && s.MaxUnavailable != nil {
		return int(s.GetMaxUnavailable())
	}
	return max(1, int(p.GetSpec().GetSize())/4)
}

// Away counts the machines of a pool that are out of service beside one of them: those that do not serve, and those that may
// interrupt what they serve. What a pool is only growing by is not missed yet; below [LevelProven] that is not known.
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

// Served says that a machine was ready before: something may depend on it.
func Served(m *provisionrv1.Machine) bool { return m.GetStatus().GetProvenGeneration() != 0 }
