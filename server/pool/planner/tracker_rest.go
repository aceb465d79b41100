package planner

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// looksAround reports whether the plan of a slot that has no action may change with something other than what a [Tracker] follows for
// it: its own records, proofs, memory, session, instance and desired hash, its witnesses, and the times that it waits for. Such a slot
// is restless: every plan includes it. This errs on the side of true, and only the states that most machines are in must be false.
func (p *planner) looksAround(ps *poolState, s *slot) bool {
	for _, m := range s.machines {
		status := m.GetStatus()
		if status.GetPhase() != gone && m != s.holder || status.GetLost() {
			return true
		}
		if status.GetEvidence() != nil && ps.rollout.Settled != ps.rollout.Generation {
			return true // See generationOf.
		}
	}
	m := s.holder
	if m == nil {
		return s.row != nil
	}
	id, status := m.GetMetadata().GetName(), m.GetStatus()
	seen, known := p.Presence[id]
	switch pruned := p.recall(id).Pruned; {
	case !slices.Contains([]provisionrv1.Phase{booting, joining, converging, ready, degraded}, status.GetPhase()):
	case known && !seen.Connected && (!seen.BacksOff || status.GetPhase() != ready):
		// It depends on the silence of others. For a ready machine whose agent backs off, they can only extend the time that it waits for.
	case status.GetReboot() != nil, s.Announced != "", s.unapproved != nil, s.reclaimed, !ps.watched[id].IsZero(), ps.harmOfOldAgent(p, m) != "":
	case s.uninstallable != nil:
	case !pruned.IsZero() && !p.Listings[m.GetSpec().GetProvider()].Started.After(pruned):
	case TakesJobs(ps.pool, m) && s.rollout.Want.Kind != rollout.Nothing: // It waits for a survey.
	default:
		return false
	}
	return true
}

// underWay reports whether a pool's rollout may wait for machines that have nothing to do, other than to end: see [poolState.mayEnd].
func underWay(r rollout.Pool) bool {
	return r.Settled != r.Generation || r.Members != r.Size || r.Halted != "" || r.Policy.GetMembersAtOnce() > 0
}

// mayEnd reports whether a rollout may be done, which only all slots together can show.
func (ps *poolState) mayEnd() bool {
	return ps.pool != nil && !ps.rollout.Done && ps.view.OnGeneration == ps.members
}

// calm reports whether a slot that is not restless adds nothing to the decisions for its pool, whatever its desired hash is. That holds
// only unless [poolState.needsAll] is set.
func (p *planner) calm(ps *poolState, s *slot) bool {
	if slices.ContainsFunc(s.machines, func(m *provisionrv1.Machine) bool { return m.GetStatus().GetJob() != nil }) {
		return false
	}
	if s.holder == nil {
		return true
	}
	r, status, known := &s.rollout, s.holder.GetStatus(), p.recall(s.holder.GetMetadata().GetName())
	switch {
	case status.GetPhase() < converging && status.GetAgent() == nil:
		return !r.Needed && r.Hold == nil && s.outdated == "" // Nothing depends on the slot yet.
	case !r.UpToDate, r.OutOfService(), r.Failure != nil, r.Want.Kind != rollout.Nothing, s.outdated != "", s.returns:
	case !known.BehindSince.IsZero(), !p.due(known.Released.Add(poolview.Deadline(ps.rollout.Policy))):
	case status.GetAgent() == nil || status.GetAgent().ProvenHash == nil: // See converged.
	case status.GetFacts().GetRebootRequired() != "" && ps.pool.GetSpec().GetOsPolicy().GetReboot() == "coordinated":
	default:
		return true
	}
	return false
}

// desiredHash returns that of the slot's holder, or "" while the plan cannot depend on it.
func (s *slot) desiredHash(v View) string {
	if s.holder.GetStatus().GetAgent() == nil {
		return ""
	}
	return v.DesiredHash(s.holder.GetMetadata().GetName())
}
