package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// MaxUnavailable returns how many machines of a pool the servers may take out of service at once.
func MaxUnavailable(p *provisionrv1.Pool) int {
	if s := p.GetSpec().GetSafety(); s != nil && s.MaxUnavailable != nil {
		return int(s.GetMaxUnavailable())
	}
	return max(1, int(p.GetSpec().GetSize())/4)
}

// MaxProvenTogether limits how many machines one RecordProven command may mark as verified, because no other write can proceed while
// the command is applied.
const MaxProvenTogether = 2000

// Served reports whether a machine has ever been ready, so that clients or data may depend on it. A machine's proven generation (the
// version of the pool's spec that it was last verified to match) is 0 until then.
func Served(m *provisionrv1.Machine) bool { return m.GetStatus().GetProvenGeneration() != 0 }

// HasServed reports whether any slot of a pool has had a ready machine, even if that machine is gone.
func (s *Snapshot) HasServed(pool string) bool {
	for slot := range s.SlotsOf(pool) {
		if slot.GetServed() || s.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
			return true
		}
	}
	return false
}
