package fsm

import (
	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/loss"
)

// permit is the gate that every deletion of a machine, disk or instance passes before a provider is called.
func (a *applier) permit(l loss.Loss, permission provisionrv1.Permission) *errs.Error {
	if refusal := l.Refusal(&a.Snapshot, permission); refusal != nil {
		return errs.New(errs.Conflict, "%s", refusal.GetCause()).WithHint("%s", refusal.GetNext())
	}
	return nil
}
