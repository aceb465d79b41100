package api

import (
	"context"
	"time"

	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// outputSync is how long a request for output waits for the leader. It is served without one, because an outage is when people read it.
const outputSync = 2 * time.Second

func (s *workflowService) GetWorkflowOutput(req *provisionrv1.GetWorkflowOutputRequest,
	stream grpc.ServerStreamingServer[provisionrv1.WorkflowOutput],
) error {
	ctx := stream.Context()
	limited, cancel := context.WithTimeout(ctx, outputSync)
	defer cancel()
	_, behind := s.read(limited, provisionrv1.Consistency_CONSISTENCY_LEADER)
	snapshot := s.State.Read()
	if behind != nil && snapshot.Run(req.Name) == nil {
		return behind
	}
	run, err := operableIn(ctx, snapshot, req.Name)
	if err != nil {
		return err
	}
	return s.Logs.Stream(ctx, run, req, stream.Send)
}

// withOutput returns as much of a run as the caller may see and has asked for.
func (s *workflowService) withOutput(ctx context.Context, run *provisionrv1.WorkflowRun, req *provisionrv1.GetWorkflowRunRequest,
) *provisionrv1.WorkflowRun {
	operates := mayOperate(ctx, run)
	details := runDetails(run, operates)
	if operates && !req.OmitOutput {
		s.Logs.Fill(ctx, details)
	}
	return details
}
