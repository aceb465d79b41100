package fleet

import (
	"context"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// HasSession reports whether any member is known to have a session with the machine's agent.
func (f *Fleet) HasSession(machineID string) bool {
	return f.find(machineID) != ""
}

// Exec runs a command on a machine through whichever member has its session.
func (f *Fleet) Exec(ctx context.Context, machineID, slot string, req *provisionrv1.ExecRequest, send func(*provisionrv1.ExecResponse) error) error {
	holder, err := f.holder(machineID)
	if err != nil {
		return err
	}
	if holder == f.config.Self {
		return f.config.Local.Exec(ctx, machineID, slot, req, send)
	}
	conn, err := f.config.Conns.Conn(ctx, holder)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := memberv1.NewMemberServiceClient(conn).Exec(ctx, &memberv1.ExecRequest{MachineId: machineID, Slot: slot, Exec: req})
	if err != nil {
		return errs.FromRPC(err)
	}
	for {
		event, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return errs.FromRPC(err)
		}
		if err := send(event); err != nil {
			return err
		}
	}
}

// Verify returns when the machine has proven its assumptions again and the proofs are committed.
func (f *Fleet) Verify(ctx context.Context, machineID string) error {
	holder, err := f.holder(machineID)
	if err != nil {
		return err
	}
	if holder == f.config.Self {
		return f.config.Local.Verify(ctx, machineID)
	}
	conn, err := f.config.Conns.Conn(ctx, holder)
	if err != nil {
		return err
	}
	req := &memberv1.VerifyRequest{MachineId: machineID}
	if deadline, ok := ctx.Deadline(); ok {
		req.Timeout = durationpb.New(time.Until(deadline))
	}
	_, err = memberv1.NewMemberServiceClient(conn).Verify(ctx, req)
	return errs.FromRPC(err)
}

// Ask sends a request to an agent through the member that has its session. Errors have kind Conflict if the agent refuses, Unavailable
// without a session, and Canceled if the session ends first.
func (f *Fleet) Ask(ctx context.Context, machineID string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	holder, err := f.holder(machineID)
	if err != nil {
		return nil, err
	}
	if holder == f.config.Self {
		return f.config.Local.Ask(ctx, machineID, ask)
	}
	conn, err := f.config.Conns.Conn(ctx, holder)
	if err != nil {
		return nil, err
	}
	req := &memberv1.AskRequest{MachineId: machineID, Ask: ask}
	if deadline, ok := ctx.Deadline(); ok {
		req.Timeout = durationpb.New(time.Until(deadline))
	}
	answer, err := memberv1.NewMemberServiceClient(conn).Ask(ctx, req)
	if err != nil {
		return nil, errs.FromRPC(err)
	}
	return answer, nil
}

// copyTimeout bounds a member's answer about its copy of a log.
const copyTimeout = 3 * time.Second

// ReadCopy returns a part of a command's log from the first other member that has a copy. Without one the part is absent, and an error
// names the members that did not answer.
func (f *Fleet) ReadCopy(ctx context.Context, req *agentv1.ReadOutput) (*agentv1.OutputPart, error) {
	type answer struct {
		member string
		parts  []*agentv1.OutputPart
	}
	ctx, cancel := context.WithTimeout(ctx, copyTimeout)
	defer cancel()
	others := slices.DeleteFunc(f.config.Members(), func(name string) bool { return name == f.config.Self })
	answers := make(chan answer, len(others))
	for _, name := range others {
		go func() {
			var resp *memberv1.ReadOutputResponse
			if conn, err := f.config.Conns.Conn(ctx, name); err == nil && !f.silent(name) {
				resp, _ = memberv1.NewMemberServiceClient(conn).ReadOutput(ctx, &memberv1.ReadOutputRequest{Logs: []*agentv1.ReadOutput{req}})
			}
			answers <- answer{name, resp.GetParts()}
		}()
	}
	var silent []string
	for range others {
		if a := <-answers; len(a.parts) == 0 {
			silent = append(silent, a.member)
		} else if !a.parts[0].GetAbsent() {
			return a.parts[0], nil
		}
	}
	if len(silent) > 0 {
		return nil, errs.New(errs.Unavailable, "no answer from server %s", strings.Join(slices.Sorted(slices.Values(silent)), ", "))
	}
	return &agentv1.OutputPart{Absent: true}, nil
}

// silent reports whether a member has stopped answering polls. Waiting for it would delay each of a run's logs.
func (f *Fleet) silent(member string) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	return !f.valid(f.members[member])
}
