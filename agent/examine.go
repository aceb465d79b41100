package agent

import (
	"context"

	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// examine runs health checks for a server.
func (a *Agent) examine(ctx context.Context, e *agentv1.Examine) (*agentv1.Examination, error) {
	s := a.state.Load()
	switch {
	case a.config.Parts.Examine == nil:
		return nil, errs.New(errs.Unsupported, "cannot run checks on this machine: it does not run commands")
	case s == nil:
		return nil, errs.New(errs.Unavailable, "cannot run checks: the machine has no desired state yet")
	}
	return a.config.Parts.Examine(ctx, s, e)
}
