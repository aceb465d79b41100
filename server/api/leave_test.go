package api

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Deleting the record of a launched machine would delete the machine.
func TestLaunchedMachineCannotLeave(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	id := c.running("web", 1)
	_, err := provisionrv1.NewMachineServiceClient(c.as(admin)).LeaveMachine(t.Context(), &provisionrv1.LeaveMachineRequest{Name: "web-1"})
	if !errs.Is(errs.FromRPC(err), errs.Unsupported) || c.store.Read().Machine(id).GetMetadata().GetDeleted() != nil {
		t.Errorf("it was not refused: %v", err)
	}
}
