package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// MaxUnavailable returns how many machines of a pool the servers may take out of service at once.
func MaxUnavailable(p *provisionrv1.Pool) int {
	if s := p.GetSpec().GetSafety(); s != nil && s.MaxUnavailable != nil {
		return int(s.GetMaxUnavailable())
	}
	return max(1, int(p.GetSpec().GetSize())/4)
}

// MaxProvenTogether bounds the machines of one RecordProven command, and so the time for which it blocks other writes.
const MaxProvenTogether = 2000

// Served reports whether a machine has been ready, so that something may depend on it.
func Served(m *provisionrv1.Machine) bool { return m.GetStatus().GetProvenGeneration() != 0 }
