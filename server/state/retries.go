package state

import provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"

// levelRetries is the feature level from which agents take rejected files back, and try them again only when asked to.
const levelRetries = 7

// Retriable returns the IDs of a pool's machines on which a service fails in a way that makes the agent take its files back.
func (s *Snapshot) Retriable(pool string) (ids []string) {
	for m := range s.MachinesOf(pool) {
		agent := m.GetStatus().GetAgent()
		rejects := agent.GetFailure().GetKind() == provisionrv1.FailureKind_FAILURE_KIND_UNIT
		if rejects && min(agent.GetLevel(), s.FeatureLevel()) >= levelRetries {
			ids = append(ids, m.GetMetadata().GetName())
		}
	}
	return ids
}
