package api

import (
	"context"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan/why"
)

func (s *machineService) ExplainMachine(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.MachineExplanation, error) {
	snapshot, err := s.read(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	m := snapshot.MachineNamed(req.Name)
	if m == nil {
		return nil, notFound("machine", req.Name)
	}
	return why.Machine(snapshot, m, time.Now()), nil
}
