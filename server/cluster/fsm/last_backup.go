package fsm

import (
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// resetLastBackup prepares for a machine's "last backup", the final backup before it is deleted. It is called when the machine starts
// to drain or terminate, and the caller stores m.
//
// It clears earlier attempts, and sets LastBackup.Draining if the machine can and should make the backup. This must be recorded now:
// once the machine drains, its phase does not show whether it was working, and once it is replaced, its agent stops reporting on
// backups.
func (a *applier) resetLastBackup(m *provisionrv1.Machine) {
	m.Status.LastBackup = nil
	if poolview.FitForLastBackup(&a.Snapshot, m) {
		m.Status.LastBackup = &provisionrv1.LastBackup{Draining: true}
	}
}

// recordLastBackup records an attempt at a machine's last backup. A command with a deadline begins an attempt, and one without ends it.
// The command is refused as outdated if c.Latest is not the start time of the stored attempt, or if it would begin an attempt while one
// is running or end one while none is.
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
		a.record(event.LastBackupMade.New(m, slot+" was backed up before it leaves"))
	default:
		repeated := latest.GetError() != ""
		latest.Ended, latest.Error = a.now, clip(c.GetError(), maxDetail)
		if !repeated {
			a.record(event.LastBackupFailed.New(m, "the last backup of "+slot+" has failed: "+latest.GetError()))
		}
	}
	a.Put(m)
	return nil
}
