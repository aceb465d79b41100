package planner

import (
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// warnsOfCutPort reports whether a proof says that a port is cut off from clients, and may always have been. Whether a change is to blame is
// decided as for a published port: see [planner.judgeEndpoint].
func warnsOfCutPort(proof *provisionrv1.Proof) bool {
	return proof.GetAssumption() == state.PortsAssumption && poolview.Warning(proof)
}

// lostServedPort reports whether a port that the pool publishes or checks has been cut off on m, and clients are better off with one of its
// peers. If all have the fault, they stay in service, because a filter that stops the witnesses may still admit the real clients.
func (p *planner) lostServedPort(ps *poolState, m *provisionrv1.Machine) bool {
	id := m.GetMetadata().GetName()
	if !p.showsLostPort(id) {
		return false
	}
	ps.slots[m.GetSpec().GetIndex()].staysStale = true // The answer depends on the proofs about other machines.
	for proof := range p.Snapshot.Proofs(id) {
		peer := proof.GetObserver()
		if peer != id && poolview.Serves(ps.holders[peer]) && !p.showsLostPort(peer) {
			return true
		}
	}
	return false
}

func (p *planner) showsLostPort(id string) bool {
	proof := p.Snapshot.Proof(id, state.PortsAssumption, id)
	return proof != nil && !showsService(proof)
}
