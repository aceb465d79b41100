package planner

import (
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// While a replacement waits, working routes are probed every routeCheckInterval, and failing routes every routeRetryInterval.
	routeCheckInterval = time.Minute
	routeRetryInterval = 2 * time.Second
)

// RouteSubject is the subject of failures of the route between two places. A place is a provider and a network.
const RouteSubject = "path"

// routeObstacle checks connectivity before a slot moves to another provider or network. It plans to probe whether the slot's new
// machine (s.replacement) and the pool's machines in other places can reach each other.
//
// proven is true if they can. Otherwise f is the failure, or nil if there is no result yet. The check is skipped once the old machine
// (s.holder) is draining, because stopping the move then would do more harm than finishing it.
func (p *planner) routeObstacle(s *slot) (f *provisionrv1.Failure, proven bool) {
	if s.holder.GetStatus().GetPhase() == draining {
		return nil, true
	}
	id := s.replacement.GetMetadata().GetName()
	known, pause := p.memoryOf(id), routeCheckInterval
	if known.RouteFailure != nil {
		pause = routeRetryInterval
	}
	if p.due(known.RoutesTried.Add(pause)) {
		p.add(Action{Op: ProveRoutes, Machine: id})
	}
	shown := s.replacement.GetStatus().GetFailure()
	if shown.GetSubject() != RouteSubject {
		shown = nil
	}
	if known.RoutesTried.IsZero() {
		return shown, false // Until this leader has probed, keep the failure that an earlier leader stored.
	}
	if known.RouteFailure == nil {
		return nil, true
	}
	f = state.ShallowCopy(known.RouteFailure)
	// The same kind of failure continues, so keep its start time.
	if shown.GetKind() == f.GetKind() {
		f.Since = shown.GetSince()
	}
	return f, false
}

// routeWarning returns a warning if a machine of a pool with several providers fails the probes of all its peers in other places. It stays in
// service: otherwise a broken link between two clouds would take the machines of both out of DNS.
func (p *planner) routeWarning(ps *poolState, m *provisionrv1.Machine) (warning *provisionrv1.Failure) {
	if len(spec.Providers(ps.pool.GetSpec())) < 2 {
		return nil
	}
	for proof := range p.Snapshot.Proofs(m.GetMetadata().GetName()) {
		peer := ps.holders[proof.GetObserver()]
		switch {
		// Only connection probes by live peers in other places count.
		case proof.GetAssumption() != "peer.firewall", !p.probesPeers(peer), state.PlaceOf(peer) == state.PlaceOf(m):
		case proof.GetState() == provisionrv1.ProofState_PROOF_STATE_PROVEN:
			return nil
		case proof.GetState() == provisionrv1.ProofState_PROOF_STATE_FAILED && warning == nil:
			warning = &provisionrv1.Failure{
				Kind: provisionrv1.FailureKind_FAILURE_KIND_PROOF, Subject: RouteSubject, Since: proof.GetAt(),
				Cause: fmt.Sprintf("as seen by %s at %s: %s", peer.GetSpec().GetSlot(), state.PlaceOf(peer), proof.GetFound()),
				Next:  "it stays in service; check the routes or the Vpn between the networks", Command: "provisionr verify " + ps.name,
			}
		}
	}
	return warning
}
