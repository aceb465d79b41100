package poolview

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// GetsLastBackup reports whether a machine gets a "last backup": a final backup before its planned replacement, move or deletion. m may
// be nil.
func GetsLastBackup(s *state.Snapshot, m *provisionrv1.Machine) bool {
	status := m.GetStatus()
	canBackUp := FitForLastBackup(s, m)
	if status.GetPhase() == draining {
		canBackUp = status.GetLastBackup().GetDraining() // Set if the machine could make a backup when it began to drain.
	}
	deletedByUser := m.GetMetadata().GetDeleted() != nil
	suspended := status.GetStandby() != nil || status.GetQuarantined() != ""
	if !canBackUp || deletedByUser || suspended || provider.Reclaims(status.GetNotice()) {
		return false
	}
	newest, applied := s.Pool(m.GetSpec().GetPool()), s.PoolOf(m)
	hasBackups := spec.BackedUp(newest.GetSpec()) && spec.BackedUp(applied.GetSpec())
	return hasBackups && applied.GetSpec().GetMode() != "audit" && !OnOwnDisk(s, applied)
}

// FitForLastBackup reports whether the state of a machine that is not yet draining calls for a last backup. A machine whose services
// fail is backed up only if its data would otherwise be lost, because the backup delays the slot's recovery.
func FitForLastBackup(s *state.Snapshot, m *provisionrv1.Machine) bool {
	if !state.CanMakeLastBackup(m) {
		return false
	}
	if Works(m) || s.LastBackupHold(m) != nil {
		return true
	}
	phase := m.GetStatus().GetPhase()
	isConnected := phase == degraded || phase == provisionrv1.Phase_PHASE_CONVERGING
	return isConnected && state.Served(m) && !DataOutlives(s, m)
}

// DataOutlives reports whether the data that a machine backs up still exists once the machine is gone: on replicas, on kept disks, or
// because no provider can delete the machine.
func DataOutlives(s *state.Snapshot, m *provisionrv1.Machine) bool {
	pool, backups := s.Pool(m.GetSpec().GetPool()), s.PoolOf(m).GetSpec().GetBackups()
	others := int(pool.GetSpec().GetSize()) - countIf(state.Stays(pool, m.GetSpec().GetIndex()), 1)
	decision := replace.Of(s, m, time.Time{})
	hasReplicas := backups.GetOncePer() == "pool" && others > 0 && pool.GetMetadata().GetDeleted() == nil
	if decision.Adopted || hasReplicas {
		return true
	}
	kept := append(decision.With(replace.Reattached), decision.With(replace.Copied)...)
	for _, path := range backups.GetPaths() {
		if !slices.ContainsFunc(kept, func(d replace.Disk) bool { return d.Path != "" && strings.HasPrefix(path+"/", d.Path+"/") }) {
			return false
		}
	}
	return len(backups.GetPaths()) > 0
}

// LastBackupSuffices reports whether the latest attempt at a last backup allows deleting the machine: it has succeeded, or it has
// failed but the data survives elsewhere.
func LastBackupSuffices(s *state.Snapshot, m *provisionrv1.Machine) bool {
	attempt := m.GetStatus().GetLastBackup()
	return attempt.GetEnded() != nil && (attempt.GetError() == "" || DataOutlives(s, m))
}

// StaysForLastBackup reports whether a machine that drains, or whose pool was deleted, has yet to be backed up.
func StaysForLastBackup(s *state.Snapshot, m *provisionrv1.Machine) bool {
	if !GetsLastBackup(s, m) {
		return false
	}
	pool := s.Pool(m.GetSpec().GetPool())
	if m.GetStatus().GetPhase() == draining {
		return !LastBackupSuffices(s, m) && !passesDataOn(s, pool, m)
	}
	deleted, started := pool.GetMetadata().GetDeleted(), m.GetStatus().GetLastBackup().GetStarted()
	// A machine of a deleted pool needs a backup that began after the deletion.
	return deleted != nil && (started.AsTime().Before(deleted.AsTime()) || !LastBackupSuffices(s, m))
}

// passesDataOn reports whether the successor of a draining machine gets the data without a backup. The machine was already backed up
// before it was interrupted, and another backup would only keep its slot out of service for longer.
func passesDataOn(s *state.Snapshot, pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	if !hasSuccessor(pool, m) || s.Slot(m.GetSpec().GetSlot()).GetHolder() != m.GetMetadata().GetName() {
		return false
	}
	// A backup with only a dump command does not say where its data is. If a move copies disks, assume that the data is on them.
	dumpOnly := len(s.PoolOf(m).GetSpec().GetBackups().GetPaths()) == 0
	return DataOutlives(s, m) || (dumpOnly && replace.Of(s, m, time.Time{}).Copies)
}

func hasSuccessor(pool *provisionrv1.Pool, m *provisionrv1.Machine) bool {
	return state.Stays(pool, m.GetSpec().GetIndex()) && pool.GetMetadata().GetDeleted() == nil
}

// LastBackupHint says that a machine waits for its last backup and what an operator can do, or returns "".
func LastBackupHint(s *state.Snapshot, m *provisionrv1.Machine) string {
	if !state.LastBackupRuns(m) && !StaysForLastBackup(s, m) {
		return ""
	}
	slot, attempt := m.GetSpec().GetSlot(), m.GetStatus().GetLastBackup()
	switch {
	case attempt.GetError() != "":
		return fmt.Sprintf("%s stays because its last backup has failed: %s; %s", slot, attempt.GetError(), LastBackupAdvice(m))
	case state.LastBackupRuns(m):
		return fmt.Sprintf("%s is making its last backup, until %s at the latest", slot, state.Moment(attempt.GetDeadline().AsTime()))
	}
	return slot + " is about to make its last backup"
}

// LastBackupAdvice returns the advice for a machine whose deletion is blocked by a failed last backup.
func LastBackupAdvice(m *provisionrv1.Machine) string {
	return fmt.Sprintf("the servers keep trying, and `provisionr delete machine %s` goes on without the backup", m.GetMetadata().GetName())
}

// RestoresEarly reports whether the successor of a machine in a pool starts from a backup while that machine still serves.
func RestoresEarly(pool *provisionrv1.Pool, d replace.Decision) bool {
	return pool.GetSpec().GetBackups().GetStartFrom() != "" && (d.Order == replace.RenameThenDrain || d.Order == replace.DrainThenRename)
}

// LastBackups returns lines that say which of the slots get a last backup, and which successors will nevertheless miss the latest
// writes.
func LastBackups(s *state.Snapshot, slots ...string) (lines []string) {
	var saved, silent, failing, overlapping []string
	for _, slot := range slots {
		m := s.Machine(s.Slot(slot).GetHolder())
		if !GetsLastBackup(s, m) {
			if m.GetStatus().GetPhase() == unreachable && state.CanMakeLastBackup(m) {
				silent = append(silent, slot)
			}
			continue
		}
		saved = append(saved, slot)
		pool, index := s.Pool(m.GetSpec().GetPool()), m.GetSpec().GetIndex()
		decision := replace.Decide(s, replace.Slot{Pool: pool, Index: index, Old: m})
		if hasSuccessor(pool, m) && RestoresEarly(pool, decision) && !DataOutlives(s, m) {
			overlapping = append(overlapping, slot)
		}
		if hasSuccessor(pool, m) && pool.GetSpec().GetBackups().GetStartFrom() != "" && m.GetStatus().GetPhase() == degraded && !Works(m) {
			failing = append(failing, slot)
		}
	}
	if saved != nil {
		lines = append(lines, "a last backup of "+text.Few(saved)+" is made first")
	}
	if failing != nil {
		lines = append(lines, "the successor of "+text.Few(failing)+" restores that backup, "+
			"so if the failure comes from damaged data, skip it with `provisionr delete machine "+s.Slot(failing[0]).GetHolder()+"`")
	}
	if overlapping != nil {
		lines = append(lines, "the successor of "+text.Few(overlapping)+" restores that backup while the old machine still serves, "+
			"so it lacks what is written later; set safety.maxSurge to 0 to stop the old machine first")
	}
	if silent != nil {
		lines = append(lines, "no last backup of "+text.Few(silent)+" can be made while the agent is disconnected")
	}
	return lines
}
