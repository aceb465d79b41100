package state

import (
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/machine/backupop"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// WithBackupSteps converts a workflow from below [LevelSafeDefaults], where a backup step is stored as the command that it runs. Each
// step keeps its position and its command, so a run in progress goes on. It returns w itself if nothing changes.
func WithBackupSteps(w *provisionrv1.WorkflowSpec) *provisionrv1.WorkflowSpec {
	converted := proto.CloneOf(w)
	for _, step := range converted.GetSteps() {
		for _, s := range slices.Concat(step.GetMachines().GetSteps(), step.GetMachines().GetUndo()) {
			if backup := backupStepOf(s.GetRun()); backup != nil {
				s.Run, s.Backup = nil, backup
			}
		}
	}
	if proto.Equal(converted, w) {
		return w
	}
	return converted
}

// backupStepOf returns the backup step that runs exactly this command, or nil.
func backupStepOf(command []string) *provisionrv1.BackupStep {
	if len(command) < 3 {
		return nil
	}
	op, err := backupop.Parse(command[2], command[3:]...)
	if err != nil || slices.Contains([]backupop.Action{backupop.Last, backupop.Accept, backupop.List, backupop.Restic}, op.Action) {
		return nil
	}
	backup := &provisionrv1.BackupStep{Action: string(op.Action), Snapshot: op.Snapshot, Pool: op.Pool}
	if !slices.Equal(spec.StepCommand(&provisionrv1.MachineStep{Backup: backup}), command) {
		return nil
	}
	return backup
}
