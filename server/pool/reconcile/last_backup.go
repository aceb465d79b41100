package reconcile

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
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

// runLastBackup returns why a machine's present attempt failed, or "". The backup is a task of the agent that is named after the attempt,
// so a broken session or a new leader neither kills nor repeats it.
func (c executor) runLastBackup(ctx context.Context, m *provisionrv1.Machine) (failure string, err error) {
	id, attempt := m.GetMetadata().GetName(), m.GetStatus().GetLastBackup()
	ask := func(cancelTask bool) (*agentv1.TaskResult, error) {
		ctx, cancel := context.WithTimeout(ctx, askTimeout)
		defer cancel()
		answer, err := c.Agents.Ask(ctx, id, &agentv1.Ask{Kind: &agentv1.Ask_Task{Task: &agentv1.Task{
			Id: fmt.Sprintf("last-backup-%s-%d", id, attempt.GetStarted().AsTime().UnixMilli()), Command: spec.BackupCommand("last"),
			Timeout: durationpb.New(max(time.Second, time.Until(attempt.GetDeadline().AsTime()))), Wait: durationpb.New(askTimeout / 3),
			Held: c.Store.Read().LastBackupHold(m) != nil, Cancel: cancelTask,
		}}})
		return answer.GetTask(), err
	}
	for lastAnswer := time.Now(); ; {
		current := c.Store.Read().Machine(id)
		canceled := !state.LastBackupRuns(current) || !proto.Equal(current.GetStatus().GetLastBackup(), attempt)
		late := time.Now().After(attempt.GetDeadline().AsTime())
		r, err := ask(canceled || late)
		switch ended := r != nil && r.GetState() != runstate.Running; {
		case ctx.Err() != nil: // The next leader collects the result.
			return "", ctx.Err()
		case canceled:
			return "", errMachineChanged
		// Success is accepted even after the deadline. In the Unknown state, the exit code proves nothing.
		case ended && r.GetState() != runstate.Unknown && r.GetError() == "" && r.GetExit() == 0:
			return "", nil
		case late:
			return "it was not done within backups.timeout", nil
		case ended:
			return cmp.Or(r.GetError(), text.LastLine(string(r.GetOutput())), fmt.Sprintf("exit %d", r.GetExit())), nil
		// The agent answered, and the backup is still running.
		case err == nil:
			lastAnswer = time.Now()
		case time.Since(lastAnswer) > backupSilence:
			return "the agent does not answer: " + err.Error(), nil
		}
		times.Sleep(ctx, time.Second)
	}
}
