package api

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// rebootRequestTimeout limits the wait for the agent to accept a reboot.
const rebootRequestTimeout = 15 * time.Second

// RebootMachine records a reboot and sends it to the agent. The leader repeats a lost request until the deadline; the boot id prevents a
// second reboot.
func (s *machineService) RebootMachine(ctx context.Context, req *provisionrv1.RebootMachineRequest) (*provisionrv1.WriteResponse, error) {
	m, err := s.find(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER, req.Name)
	if err != nil {
		return nil, err
	}
	slot, bootID := m.GetSpec().GetSlot(), m.GetStatus().GetAgent().GetBootId()
	if bootID == "" {
		return nil, errs.New(errs.Conflict, "cannot reboot %s: its agent has not reported yet", slot)
	}
	// A dead or unreachable machine cannot receive the request, and the grace period of a reboot must not delay its repair.
	s.Agents.Refresh(ctx)
	if connected, complete := s.Agents.Connected(); complete && !connected[m.GetMetadata().GetName()] {
		return nil, errs.New(errs.Unavailable, "cannot reboot %s: its agent is not connected", slot).
			WithHint("`provisionr why %s` shows how to get in, and when its provider restarts it", slot)
	}
	reason := cmp.Or(req.Reason, recordedReason(ctx, ""))
	policy := s.State.Read().Pool(m.GetSpec().GetPool()).GetSpec().GetRollout()
	timeout := planner.RebootDeadline
	drains := len(policy.GetBeforeLeaving()) > 0 || len(m.GetStatus().GetLoadBalancers()) > 0
	if drains {
		timeout += policy.GetLeaveWithin().AsDuration() + poolview.LeaveLimit(m)
	}
	resp, err := s.writeAndRespond(ctx, req.RequestId, &raftlogv1.Command{Kind: &raftlogv1.Command_BeginReboot{BeginReboot: &raftlogv1.BeginReboot{
		Id: m.GetMetadata().GetName(), BootId: bootID, Reason: reason, Deadline: timestamppb.New(time.Now().Add(timeout)),
	}}})
	if err != nil || drains { // If the machine must drain, the leader sends the request to the agent after the drain.
		return resp, err
	}
	ctx, cancel := context.WithTimeout(ctx, rebootRequestTimeout)
	defer cancel()
	_, err = s.Agents.Ask(ctx, m.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Reboot{
		Reboot: &agentv1.Reboot{Reason: reason, BootId: bootID},
	}})
	if err != nil && !errs.Is(err, errs.Canceled) {
		return nil, errs.New(errs.KindOf(err), "cannot reboot %s yet: %w", slot, err).
			WithHint("the request is retried for up to %s", planner.RebootDeadline)
	}
	return resp, nil
}
