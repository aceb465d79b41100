package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// judgeEndpoint decides how a problem with a published port (an entry of spec.endpoints) affects machine m. proof is the agent's report
// of the addresses on which the port listens. The result is one of:
//
//   - refuted, which keeps m out of service and halts a rollout. The port listens on the wrong addresses, such as only on loopback, and
//     either m is new or the port was open before the change.
//
//   - unmet, which halts a rollout but leaves m in service. Either a port that was not known to be open listens on the wrong addresses,
//     or nothing listens on a port that was open. In the second case the rollout halts only at its deadline, because the port may open
//     later.
//
//   - proven, with a nil failure, in all other cases, including proofs that are not about ports.
//
// A port that is cut off from clients and has never been reached is judged like one that listens on the wrong addresses.
//
// Only a change can fail in this way: m must not yet have been verified on this generation (version) of the pool, and the generation's
// stored revision must list the port as enforced or open.
func (p *planner) judgeEndpoint(pool *provisionrv1.Pool, m *provisionrv1.Machine, proof *provisionrv1.Proof) (verdict, *provisionrv1.Failure) {
	name, provenGeneration := proof.GetAssumption(), m.GetStatus().GetProvenGeneration()
	if !state.IsEndpoint(name) && !warnsOfCutPort(proof) || proof.GetHolds() || provenGeneration == pool.GetMetadata().GetGeneration() {
		return proven, nil
	}
	// An adopted machine has brought its filters with it.
	if warnsOfCutPort(proof) && !state.Served(m) && p.adopted(m) {
		return proven, nil
	}
	revision := p.Snapshot.CurrentRevision(pool)
	wasOpen := state.Served(m) && slices.Contains(revision.GetOpenEndpoints(), name)
	if proof.GetFailure() != nil && slices.Contains(revision.GetEnforcedEndpoints(), name) {
		f := state.ShallowCopy(proof.GetFailure())
		f.Kind, f.Since = provisionrv1.FailureKind_FAILURE_KIND_PROOF, proof.GetAt()
		// Keep the machine out of service if it has never been ready (Served), or if the change broke a port that was open and that its
		// last proven generation published too.
		if !state.Served(m) || wasOpen && state.Publishes(p.Snapshot.Revision(revision.GetPool(), provenGeneration).GetSpec(), name) {
			return refuted, f
		}
		return unmet, f
	}
	if !wasOpen {
		return proven, nil
	}
	return unmet, &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_CHECK, Subject: name, Since: proof.GetAt(),
		Cause:   proof.GetFound() + ", although this endpoint was open before the change",
		Next:    "make the service listen on that port, or correct or remove its entry in spec.endpoints",
		Command: "provisionr exec " + m.GetSpec().GetSlot() + " -- ss -ltunp",
	}
}
