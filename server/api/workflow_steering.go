package api

import (
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/triggerstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

func (s *workflowService) SteerWorkflow(ctx context.Context, req *provisionrv1.SteerWorkflowRequest) (*provisionrv1.Workflow, error) {
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	if run := snapshot.Run(req.Name); run != nil && snapshot.Workflow(req.Name) == nil {
		return nil, errs.New(errs.NotFound, "%s is a run, not a workflow", req.Name).
			WithHint("its workflow is %s; `provisionr workflow pause` and `resume` act on a run", run.GetWorkflow())
	}
	steer := &raftlogv1.SteerWorkflow{Workflow: req.Name, Action: req.Action, Reason: req.Reason}
	if req.Duration != nil {
		if req.Action != triggerstate.Suspend {
			return nil, errs.New(errs.Invalid, "only a suspension has a duration")
		}
		steer.Until = timestamppb.New(time.Now().Add(req.Duration.AsDuration()))
	}
	if _, err := s.write(ctx, req.RequestId, &raftlogv1.Command{Kind: &raftlogv1.Command_SteerWorkflow{SteerWorkflow: steer}}); err != nil {
		return nil, err
	}
	return s.State.Read().Workflow(req.Name), nil
}
