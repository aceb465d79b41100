package agent

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func (a *Agent) listUpdates(ctx context.Context, q *agentv1.ListUpdates) (*agentv1.UpdateList, error) {
	s, updates := a.state.Load(), a.config.Parts.Updates
	if updates == nil {
		return nil, errs.New(errs.Unsupported, "a simulated machine has no packages")
	}
	if s == nil {
		return nil, errs.New(errs.Unavailable, "its agent has no desired state yet")
	}
	return updates.List(ctx, s.Machine.GetOs().GetDistribution(), q)
}

// countUpdates returns nil before the first run has ended, which it should not slow down.
func (a *Agent) countUpdates(ctx context.Context) *agentv1.UpdateList {
	if a.config.Parts.Updates == nil || a.lastRun.Load() == nil {
		return nil
	}
	return a.config.Parts.Updates.Count(ctx, a.state.Load().Machine.GetOs().GetDistribution())
}
