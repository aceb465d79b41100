package planner

import (
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// maxRepairText bounds each text of a repair record in bytes, so that the state machine stores it unchanged.
const maxRepairText = 1000

// recordSilence plans to store a silent machine as unreachable, with its diagnosis and its repair record, unless they are stored already.
// The rollout sees the failure within the same plan.
func (p *planner) recordSilence(ps *poolState, m *provisionrv1.Machine, d diagnosis, r repair) {
	status, record := m.GetStatus(), p.repairRecord(ps, m, r)
	explained := state.ExplainRepair(m, d.failure, record)
	if p.Snapshot.FeatureLevel() < state.LevelRepairRecord {
		d.failure, record = explained, nil
	}
	set := d.attachTo(SetPhase(m, unreachable, findings.Line(d.failure), r.deadline()))
	set.Repair = record
	if status.GetPhase() == unreachable {
		p.failures[m.GetMetadata().GetName()] = explained
		if d.equal(storedDiagnosis(m)) && proto.Equal(record, status.GetRepair()) && proto.Equal(set.GetDeadline(), status.GetDeadline()) {
			return
		}
	}
	// A beforeLeaving command would wait for the agent until rollout.leaveWithin has passed, and so delay this record.
	p.add(Action{Op: Move, Machine: set.GetId(), Phase: set, EndsLeave: true})
}

// repairRecord returns r in the form in which it is stored.
func (p *planner) repairRecord(ps *poolState, m *provisionrv1.Machine, r repair) *provisionrv1.Repair {
	record := &provisionrv1.Repair{Cause: findings.RepairCause(p.instanceState(m)), Since: timestamppb.New(p.silentSince(m))}
	switch {
	case r.at.IsZero():
		return record
	case r.restarts:
		record.Step, record.ReplaceAfter = provisionrv1.Repair_STEP_RESTART, durationpb.New(ps.safety.bootDeadline)
	case r.starts:
		record.Step = provisionrv1.Repair_STEP_START
	case p.awaitsStart(ps, m):
		record.Step = provisionrv1.Repair_STEP_AWAIT_START
	default:
		record.Step, record.Expected = provisionrv1.Repair_STEP_REPLACE, p.stopped(m) && p.endedAsPlanned(ps, m)
	}
	record.Answers, record.HasOnlyCopy = r.answers, r.hasOnlyCopy
	record.BlockedBy = text.Clip(r.blockedBy, maxRepairText)
	record.KeptDisks = text.Clip(p.replaceDecision(ps, m).Exceptions()+poolview.LostWrites(p.Snapshot, m), maxRepairText)
	// The wait of a stopped machine begins again after whatever blocks it, and that of a running one only after its maintenance.
	if r.blockedBy == "" || !p.stopped(m) && !p.Snapshot.InMaintenance(m) {
		record.Due = timestamppb.New(r.at)
	}
	return record
}

// silentSince returns when a machine's agent was first missed, by this leader or an earlier one. The stored time does not count if the
// agent has connected since, or if it is from before a restore: the agent may have returned after the snapshot was taken.
func (p *planner) silentSince(m *provisionrv1.Machine) time.Time {
	seen, stored := p.Presence[m.GetMetadata().GetName()], state.RepairOf(m).GetSince()
	if stored == nil {
		return seen.SilentSince
	}
	since := stored.AsTime()
	isOutdated := seen.ReachableAgainAt.After(since) || time.Unix(0, p.Snapshot.RestoreID()).After(since)
	if isOutdated && !seen.SilentSince.IsZero() {
		return seen.SilentSince
	}
	return since
}

// inheritedSilence reports whether an earlier leader had missed a machine's agent already.
func (p *planner) inheritedSilence(m *provisionrv1.Machine) bool {
	return p.silentSince(m).Before(p.Presence[m.GetMetadata().GetName()].SilentSince)
}

// endOfWait returns when a machine's agent has been silent for the given time.
//
// A new leader goes on with the stored wait of a running machine, so that elections cannot put its repair off for ever. It still watches
// for some minutes itself, because the agent may have recovered while no server could be reached.
func (p *planner) endOfWait(ps *poolState, m *provisionrv1.Machine, wait time.Duration) time.Time {
	observedSince, record := p.Presence[m.GetMetadata().GetName()].SilentSince, state.RepairOf(m)
	wasCounting := record.GetCause() == provisionrv1.Repair_CAUSE_SILENT && record.GetDue() != nil
	if !p.inheritedSilence(m) || !wasCounting || p.stopped(m) {
		return observedSince.Add(wait)
	}
	watched := observedSince.Add(min(wait, max(returnGrace, ps.safety.silentAfter)))
	return later(watched, later(record.GetSince().AsTime().Add(wait), record.GetDue().AsTime()))
}

// announced returns the time of a machine's next repair step as users have been told it, or zero. Nothing happens before it.
func announced(m *provisionrv1.Machine) time.Time {
	if record := state.RepairOf(m); record.GetDue() != nil && record.GetBlockedBy() == "" {
		return record.GetDue().AsTime()
	}
	return time.Time{}
}
