package fsm

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replay"
)

// recordEndpoints decides which problems with a pool's endpoints (its published ports) will count as failures of next, the revision
// that is about to be rolled out. A change must not be blamed for a port that was already broken. It fills two lists:
//
//   - EnforcedEndpoints fail if the service listens only on a wrong address, such as 127.0.0.1. These are new endpoints, and those that
//     pass their check ("are proven") on all serving machines.
//
//   - OpenEndpoints fail if the port is closed. These are the endpoints that are open on all serving machines.
//
// A revision that follows an unfinished rollout inherits that rollout's lists, because its first machines may already be broken.
// present is the stored pool, or nil for a new pool.
func (a *applier) recordEndpoints(present *provisionrv1.Pool, next *provisionrv1.Revision) {
	if a.Replays(replay.EndpointsUnproven) {
		return
	}
	current := a.CurrentRevision(present)
	if !a.Replays(replay.PortsUntried) && a.enforcesPorts(current, next) {
		next.EnforcedEndpoints = append(next.EnforcedEndpoints, state.PortsAssumption)
	}
	for _, e := range next.GetSpec().GetEndpoints() {
		// A check name identifies the port and protocol, as in "endpoint.53.udp". EndpointName is the DNS name of the service.
		checkName := state.EndpointAssumption(e)
		if a.enforcesEndpoint(current, next, checkName) {
			next.EnforcedEndpoints = append(next.EnforcedEndpoints, checkName)
		}
		for _, old := range current.GetSpec().GetEndpoints() {
			oldCheckName := state.EndpointAssumption(old)
			sameService := state.EndpointName(next.GetPool(), old) == state.EndpointName(next.GetPool(), e)
			// An endpoint continues an old one if it keeps either the service name or the port.
			if (sameService || oldCheckName == checkName) && a.mustStayOpen(current, next, oldCheckName) {
				next.OpenEndpoints = append(next.OpenEndpoints, checkName)
				break
			}
		}
	}
}

// enforcesPorts reports whether the next revision is to blame for a port that is cut off from clients and has never been reached. It is not
// if one of the serving machines has such a port already, or has not had its ports tried.
func (a *applier) enforcesPorts(current, next *provisionrv1.Revision) bool {
	enforced := current == nil || slices.Contains(current.GetEnforcedEndpoints(), state.PortsAssumption)
	if enforced && !current.GetProven() {
		return true
	}
	for m := range a.MachinesOf(next.GetPool()) {
		if !poolview.Serves(m) {
			continue
		}
		id := m.GetMetadata().GetName()
		if proof := a.Proof(id, state.PortsAssumption, id); proof == nil || proof.GetState() == provisionrv1.ProofState_PROOF_STATE_FAILED {
			return false
		}
		enforced = true
	}
	return enforced
}

// enforcesEndpoint reports whether the next revision is to blame if a port listens only on wrong addresses.
func (a *applier) enforcesEndpoint(current, next *provisionrv1.Revision, checkName string) bool {
	// The endpoint is new, so it is enforced, unless an undo is merely bringing it back.
	if !state.Publishes(current.GetSpec(), checkName) {
		return next.GetUndo() == nil
	}
	enforced := slices.Contains(current.GetEnforcedEndpoints(), checkName)
	serving, passing, _ := a.countEndpoint(next.GetPool(), checkName)
	// No machine can show whether the endpoint works, so keep the previous decision.
	if serving == 0 {
		return enforced
	}
	// A revision is proven once its rollout has finished on all machines.
	inherited := enforced && !current.GetProven()
	return passing == serving || inherited
}

// mustStayOpen reports whether the next revision is to blame if an endpoint of the current one is closed.
func (a *applier) mustStayOpen(current, next *provisionrv1.Revision, checkName string) bool {
	// The current rollout is unfinished and may itself have closed the port, so inherit its requirement.
	if !current.GetProven() && slices.Contains(current.GetOpenEndpoints(), checkName) {
		return true
	}
	// A revision that changes nothing on machines, such as a resize, cannot have closed the port.
	if state.SameOnMachines(current, next) && state.Publishes(next.GetSpec(), checkName) {
		return false
	}
	serving, _, open := a.countEndpoint(next.GetPool(), checkName)
	// Some services open a port only on their elected leader, so one machine does not show that the port must be open on all.
	mayBeLeader := serving == 1 && next.GetSpec().GetSize() > 1
	return serving > 0 && open == serving && !mayBeLeader
}

// countEndpoint returns how many of a pool's machines serve, on how many of them an endpoint is proven, and on how many its port is
// open.
func (a *applier) countEndpoint(pool, checkName string) (serving, passing, open int) {
	for m := range a.MachinesOf(pool) {
		if !poolview.Serves(m) {
			continue
		}
		id := m.GetMetadata().GetName()
		proof := a.Proof(id, checkName, id)
		serving++
		if proof.GetState() == provisionrv1.ProofState_PROOF_STATE_PROVEN {
			passing++
		}
		// For an endpoint, Holds means that the port is open at the machine's address.
		if proof.GetHolds() {
			open++
		}
	}
	return serving, passing, open
}
