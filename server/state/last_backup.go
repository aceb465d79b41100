package state

import (
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// levelLastBackup is the feature level from which machines are backed up before they leave.
const levelLastBackup = 8

// CanMakeLastBackup reports whether a machine's agent makes backups and can be asked for a last one. Simulated machines and those of
// drills report no backups.
func (s *Snapshot) CanMakeLastBackup(m *provisionrv1.Machine) bool {
	status := m.GetStatus()
	return status.GetFacts().GetBackup() != nil && min(s.FeatureLevel(), status.GetAgent().GetLevel()) >= levelLastBackup
}

// LastBackupRuns reports whether an attempt at a machine's last backup is under way.
func LastBackupRuns(m *provisionrv1.Machine) bool {
	attempt := m.GetStatus().GetLastBackup()
	return attempt.GetStarted() != nil && attempt.GetEnded() == nil && m.GetStatus().GetPhase() <= provisionrv1.Phase_PHASE_DRAINING
}

// LastBackupHold returns the hold of a machine whose last backup stops services, or nil. Without it, the agent would start them again,
// and the servers would take the machine for broken.
func (s *Snapshot) LastBackupHold(m *provisionrv1.Machine) *provisionrv1.Hold {
	if !LastBackupRuns(m) || len(s.PoolOf(m).GetSpec().GetBackups().GetStop()) == 0 {
		return nil
	}
	attempt := m.GetStatus().GetLastBackup()
	return &provisionrv1.Hold{By: findings.ServersAsHolder, Reason: "its last backup", Since: attempt.GetStarted(), Until: attempt.GetDeadline()}
}
