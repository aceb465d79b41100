package reconcile

import (
	"context"
	"errors"

	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
)

// startMachine commits the intent to start a stopped machine, calls the provider, and commits its answer.
func (c executor) startMachine(ctx context.Context, a planner.Action) error {
	call, cancel := context.WithTimeout(ctx, restartTimeout)
	defer cancel()
	p, err := c.providerAsLeader(call, a.Provider)
	if err != nil {
		return err
	}
	status := c.Store.Read().Machine(a.Machine).GetStatus()
	// a.Since identifies the latest attempt that the planner saw. If there has been another since, this action is out of date.
	if !status.GetStart().GetSince().AsTime().Equal(a.Since.AsTime()) {
		return errMachineChanged
	}
	if err := c.propose(call, startCommand(&raftlogv1.RecordStart{Id: a.Machine})); err != nil {
		return err
	}
	c.Hook("start.before")
	err = provider.Start(call, p, a.Machine, status.GetProviderId())
	c.Hook("start.called")
	if ctx.Err() != nil {
		return ctx.Err() // The end of a leader's term says nothing about the machine. The next leader asks again.
	}
	answer := &raftlogv1.RecordStart{Id: a.Machine, Accepted: err == nil}
	if err != nil {
		answer.Error = err.Error()
	}
	return errors.Join(err, c.propose(ctx, startCommand(answer)))
}

func startCommand(r *raftlogv1.RecordStart) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RecordStart{RecordStart: r}}
}
