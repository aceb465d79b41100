package reconcile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/machine/backupop"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/machine/agenttask"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// maxLastBackups bounds the last backups that run at a time. Further machines wait.
	maxLastBackups = 64
	// backupSilence is how long an agent may be unresponsive before its backup attempt is recorded as failed.
	backupSilence = 2 * time.Minute
)

// backUp runs a machine's last backup, the one taken before it is deleted. It starts an attempt unless one is running, waits for the
// result, and records it.
func (c executor) backUp(ctx context.Context, a planner.Action) error {
	record := func(r *raftlogv1.RecordLastBackup) error {
		return c.propose(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_RecordLastBackup{RecordLastBackup: r}})
	}
	// The planner sets a deadline only if a new attempt is to begin.
	if !a.Deadline.IsZero() {
		if err := record(&raftlogv1.RecordLastBackup{Id: a.Machine, Latest: a.Since, Deadline: timestamppb.New(a.Deadline)}); err != nil {
			return err
		}
	}
	m := c.Store.Read().Machine(a.Machine)
	if !state.LastBackupRuns(m) {
		return errMachineChanged
	}
	failure, err := c.runLastBackup(ctx, m)
	if err != nil {
		return err
	}
	return record(&raftlogv1.RecordLastBackup{Id: a.Machine, Latest: m.GetStatus().GetLastBackup().GetStarted(), Error: failure})
}

// runLastBackup returns why a machine's present attempt failed, or "". The backup is a task that is named after the attempt.
func (c executor) runLastBackup(ctx context.Context, m *provisionrv1.Machine) (failure string, err error) {
	id, attempt := m.GetMetadata().GetName(), m.GetStatus().GetLastBackup()
	deadline := attempt.GetDeadline().AsTime()
	task := &agentv1.Task{
		Id: fmt.Sprintf("last-backup-%s-%d", id, attempt.GetStarted().AsTime().UnixMilli()), Command: backupop.Op{Action: backupop.Last}.Command(),
		Timeout: durationpb.New(max(time.Second, time.Until(deadline))), Wait: durationpb.New(askTimeout / 3),
	}
	call := agenttask.Call{Agents: c.Agents, Store: c.Store, Machine: id, Task: task, Deadline: deadline, MaybeSent: true}
	call.BeforePoll = func(silence time.Duration) error {
		s := c.Store.Read()
		task.Held = s.LastBackupHold(m) != nil
		switch current := s.Machine(id); {
		case !state.LastBackupRuns(current) || !proto.Equal(current.GetStatus().GetLastBackup(), attempt):
			return errMachineChanged
		case silence > backupSilence:
			return errors.New("the agent does not answer")
		}
		return nil
	}
	switch r, err := call.Follow(ctx); {
	case ctx.Err() != nil, errors.Is(err, errMachineChanged): // After a change of leader, the next one collects the result.
		return "", cmp.Or(ctx.Err(), err)
	// Success is accepted even after the deadline. In the Unknown state, the exit code proves nothing.
	case err == nil && r.GetState() != runstate.Unknown && r.GetError() == "" && r.GetExit() == 0:
		return "", nil
	case !time.Now().Before(deadline):
		return "it was not done within backups.timeout", nil
	case err != nil:
		return err.Error(), nil
	default:
		return cmp.Or(r.GetError(), text.LastLine(string(r.GetOutput())), fmt.Sprintf("exit %d", r.GetExit())), nil
	}
}
