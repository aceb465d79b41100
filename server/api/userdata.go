package api

import (
	"context"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/machine/boot"
)

// GetUserData reveals real tokens only where AdoptMachine would.
func (s *machineService) GetUserData(ctx context.Context, req *provisionrv1.GetMachineRequest) (*provisionrv1.GetUserDataResponse, error) {
	m, err := s.find(ctx, req.Consistency, req.Name)
	if err != nil {
		return nil, err
	}
	launch := m.GetStatus().GetLaunch()
	if launch.GetSeed() == nil {
		return nil, errs.New(errs.Conflict, "cannot render the user-data of %s: it has no launch request", req.Name).
			WithHint("`provisionr why %s` shows its state", req.Name)
	}
	snapshot := s.State.Read()
	adoption := Adoption{Seed: boot.Seed(launch, "REDACTED-JOIN-TOKEN", "REDACTED-BEACON-TOKEN")}
	redacted := adoptable(snapshot, m) != nil || m.GetStatus().GetAddress() == ""
	if !redacted {
		if adoption, err = s.Adoption(snapshot, m); err != nil {
			return nil, err
		}
	}
	data, err := cloudinit.Render(adoption.Seed)
	if err != nil {
		return nil, err
	}
	return &provisionrv1.GetUserDataResponse{UserData: string(data), Redacted: redacted}, nil
}
