package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// resetLastBackup is called when a machine starts to drain or terminate. It clears earlier attempts at the machine's "last backup" (the
// final backup before its deletion), and records whether the machine can make one. That cannot be determined later: the record does not
// show whether the machine was working, and its agent stops reporting on backups when it loses its slot. The caller stores m.
func (a *applier) resetLastBackup(m *provisionrv1.Machine) {
	m.Status.LastBackup = nil
	if poolview.Works(m) && a.CanMakeLastBackup(m) {
		m.Status.LastBackup = &provisionrv1.LastBackup{Draining: true}
	}
}

// recordLastBackup begins or ends an attempt to back a machine up before it leaves.
func (a *applier) recordLastBackup(c *raftlogv1.RecordLastBackup) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot := m.GetSpec().GetSlot()
	latest := m.GetStatus().GetLastBackup()
	begins := c.GetDeadline() != nil
	switch {
	case !proto.Equal(latest.GetStarted(), c.GetLatest()), begins == state.LastBackupRuns(m):
		return errs.New(errs.Conflict, "the last backup of %s has changed since this step was planned", slot)
	case begins:
		m.Status.LastBackup = &provisionrv1.LastBackup{
			Started: a.now, Deadline: c.GetDeadline(), Error: latest.GetError(), Draining: latest.GetDraining(),
		}
	case c.GetError() == "":
		latest.Ended, latest.Error = a.now, ""
		a.event("LastBackupMade", slot+" was backed up before it leaves", false, "", m)
	default:
		repeated := latest.GetError() != ""
		latest.Ended, latest.Error = a.now, clip(c.GetError(), maxDetail)
		if !repeated {
			a.event("LastBackupFailed", "the last backup of "+slot+" has failed: "+latest.GetError(), true, "", m)
		}
	}
	a.Put(m)
	return nil
}
