package planner

// A "last backup" is a backup taken before a machine is deleted. A machine that is replaced gets two. The first runs before the machine
// is taken out of service, so that a failed backup leaves it serving. The second runs after its clients have left, and so contains all
// their writes. A machine without a successor gets only the second, and a machine whose data passes to its successor only the first.

import (
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/rollout"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	// backUpAgainAfter is the pause after a failed attempt. stopAgainAfter replaces it if each attempt interrupts a machine in service.
	backUpAgainAfter, stopAgainAfter = 5 * time.Minute, time.Hour
	// restoreWithin is how long after a backup a machine that starts from it may be launched.
	restoreWithin = time.Minute
)

// awaitsBackupBeforeTurn reports whether the next machine to be replaced must be backed up before it is taken out of service, and plans
// the backup. A backup younger than backups.maxAge suffices. A stricter limit would not work, because a long backup can use up the
// maintenance window and push the replacement into a later window.
func (p *planner) awaitsBackupBeforeTurn(ps *poolState, m *provisionrv1.Machine, s rollout.Step) bool {
	if p.downForBackup(m) {
		return true
	}
	if !poolview.GetsLastBackup(p.Snapshot, m) || p.backedUpWithin(m, p.backupsOf(m).GetMaxAge().AsDuration()) {
		return false
	}
	ps.slots[m.GetSpec().GetIndex()].staysStale = true // Examine this slot again in the next plan.
	if p.leftForBackup(ps, m, s) {
		p.beginLastBackup(ps, m)
	}
	return true
}

// leftForBackup reports whether a serving machine's clients have left it, if its last backup would interrupt them. It plans the turn in
// which they leave, and ends that turn if the backup fails.
func (p *planner) leftForBackup(ps *poolState, m *provisionrv1.Machine, s rollout.Step) bool {
	switch turn := m.GetStatus().GetTurn(); {
	case len(p.backupsOf(m).GetStop()) == 0, state.LastBackupRuns(m), ps.slots[m.GetSpec().GetIndex()].awaitsReplacement(m):
		return true
	case m.GetStatus().GetLastBackup().GetError() != "" && !p.due(p.nextBackupAttempt(m)):
		if turn.GetStage() == leaving {
			p.addTurnAction(EndTurn, m, acting)
		}
		return false
	case turn == nil && p.handsOver(ps, m) && p.clientsMoveWithin(ps, m) > 0:
		p.beginTurn(ps, m, s)
		return false
	case turn.GetStage() == leaving:
		done, _ := p.drained(ps, m, departure{since: turn.GetSince().AsTime(), cached: p.clientsMoveWithin(ps, m)})
		return done
	}
	return true
}

// awaitsBackupForSuccessor reports whether a slot's current machine (its holder) must be backed up before its replacement is launched,
// because the replacement starts from that backup. It also plans the backup.
func (p *planner) awaitsBackupForSuccessor(ps *poolState, s *slot) bool {
	m := s.holder
	// Do not wait if the provider has announced that it will take the machine away, or if the replacement does not restore a backup
	// while the holder still serves.
	if s.Announced != "" || !poolview.RestoresEarly(ps.pool, s.Decision) {
		return false
	}
	if p.downForBackup(m) {
		return true
	}
	if !poolview.GetsLastBackup(p.Snapshot, m) || p.backedUpWithin(m, restoreWithin) {
		return false
	}
	// A repair is about to drain the holder, which is backed up then. A backup begun now would be cancelled, or be taken for that one.
	if ps.view.Budget.MayReplace() && slices.ContainsFunc(ps.lost, func(l lostMachine) bool { return l.machine == m }) {
		return true
	}
	// A backup that interrupts the slot waits like a hand-over: for disruption budget, and for the end of a pause.
	if len(p.backupsOf(m).GetStop()) > 0 && !ps.replacesAsRepair(m) {
		if !ps.view.Budget.For(ps.view.Slot(s.index)).MayHandOver() || !ps.mayHandOver(s) {
			return true
		}
		ps.editSlotView(s.index, func(s *poolview.Slot) { s.Interrupting = true })
	}
	p.beginLastBackup(ps, m)
	return true
}

// awaitsBackupOfDeletedPool reports whether a machine of a deleted pool must keep running for a last backup, and plans m's backup if it
// needs one. With oncePer: pool, one machine is backed up for all. The others keep running during its first attempt, because the dump
// may need a quorum.
func (p *planner) awaitsBackupOfDeletedPool(ps *poolState, m *provisionrv1.Machine) bool {
	if p.staysForLastBackup(ps, m) {
		p.beginLastBackup(ps, m)
		return true
	}
	if ps.pool.GetSpec().GetBackups().GetOncePer() != "pool" || m.GetMetadata().GetDeleted() != nil || !poolview.Works(m) {
		return false
	}
	ps.slots[m.GetSpec().GetIndex()].staysStale = true // Examine this slot again in the next plan.
	return slices.ContainsFunc(ps.ordered, func(s *slot) bool {
		return p.staysForLastBackup(ps, s.holder) && s.holder.GetStatus().GetLastBackup().GetError() == ""
	})
}

// staysForLastBackup reports whether a machine that is leaving has yet to be backed up, and has not died meanwhile.
func (p *planner) staysForLastBackup(ps *poolState, m *provisionrv1.Machine) bool {
	return poolview.StaysForLastBackup(p.Snapshot, m) && !p.diedDraining(ps, m)
}

// downForBackup reports whether a machine may be degraded only because its last backup has stopped its services.
func (p *planner) downForBackup(m *provisionrv1.Machine) bool {
	return m.GetStatus().GetLastBackup() != nil && m.GetStatus().GetPhase() == degraded && !poolview.Works(m) && p.inMaintenanceOrGrace(m)
}

func (p *planner) backedUpWithin(m *provisionrv1.Machine, age time.Duration) bool {
	return poolview.LastBackupSuffices(p.Snapshot, m) && !p.due(m.GetStatus().GetLastBackup().GetEnded().AsTime().Add(age))
}

func (p *planner) backupsOf(m *provisionrv1.Machine) *provisionrv1.Backups {
	return spec.Backups(p.Snapshot.PoolOf(m).GetSpec())
}

// beginLastBackup plans a new attempt, unless one is under way or has just failed.
func (p *planner) beginLastBackup(ps *poolState, m *provisionrv1.Machine) {
	ps.slots[m.GetSpec().GetIndex()].staysStale = true // Examine this slot again in the next plan.
	if !state.LastBackupRuns(m) && (m.GetStatus().GetLastBackup().GetError() == "" || p.due(p.nextBackupAttempt(m))) {
		p.addBackUp(m, p.now.Add(p.backupsOf(m).GetTimeout().AsDuration()))
	}
}

// followLastBackup plans to collect the result of an attempt that is under way, which an earlier leader may have begun.
func (p *planner) followLastBackup(m *provisionrv1.Machine) {
	if state.LastBackupRuns(m) {
		p.addBackUp(m, time.Time{})
	}
}

// addBackUp plans a BackUp action. Unlike add, it does not mark the machine as busy, because the rollout would then skip to the next
// machine.
func (p *planner) addBackUp(m *provisionrv1.Machine, deadline time.Time) {
	p.actions = append(p.actions, Action{
		Op: BackUp, Machine: m.GetMetadata().GetName(), Since: m.GetStatus().GetLastBackup().GetStarted(), Deadline: deadline,
	})
}

// nextBackupAttempt returns when an attempt that has failed may be repeated.
func (p *planner) nextBackupAttempt(m *provisionrv1.Machine) time.Time {
	ended := m.GetStatus().GetLastBackup().GetEnded().AsTime()
	// The backup stops services (backups.stop) on a machine that is not leaving yet, so retry less often.
	if len(p.backupsOf(m).GetStop()) > 0 && !poolview.StaysForLastBackup(p.Snapshot, m) {
		return ended.Add(stopAgainAfter)
	}
	return ended.Add(backUpAgainAfter)
}

// lastBackupWarning returns a warning if a failed backup blocks the replacement of a serving machine, or nil. The warning disappears
// when the backup stops being retried, for example after the change is undone.
func (p *planner) lastBackupWarning(m *provisionrv1.Machine) *provisionrv1.Failure {
	cause := m.GetStatus().GetLastBackup().GetError()
	if cause == "" || !poolview.GetsLastBackup(p.Snapshot, m) || poolview.DataOutlives(p.Snapshot, m) {
		return nil
	}
	// The retry is long overdue, so nothing is asking for this backup any more.
	if !state.LastBackupRuns(m) && p.due(p.nextBackupAttempt(m).Add(backUpAgainAfter)) {
		return nil
	}
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_JOB, Subject: "job/last-backup",
		Cause: "the machine is not replaced until it is backed up: " + cause, Next: poolview.LastBackupAdvice(m),
	}
}
