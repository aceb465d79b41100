package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// resolveTimeout is as long as a server waits for a resolution.
	resolveTimeout = 30 * time.Minute
	// maxResolveError leaves room for the remedy in an answer's error.
	maxResolveError = 700
)

// resolvePackages proposes a package lock. It waits for a run of the current desired state, which sets up the proxy and apt's files.
func (a *Agent) resolvePackages(ctx context.Context, q *agentv1.ResolvePackages) (*agentv1.Resolution, error) {
	if a.config.Parts.Resolve == nil {
		return nil, errs.New(errs.Unsupported, "this machine cannot resolve packages")
	}
	ctx, cancel := context.WithTimeout(ctx, resolveTimeout)
	defer cancel()
	s := a.state.Load()
	for ; s == nil || a.proofs.applied.Load() == nil || a.proofs.applied.Load().PoolGeneration != s.PoolGeneration; s = a.state.Load() {
		if !times.Sleep(ctx, 50*time.Millisecond) {
			return nil, errs.New(errs.Timeout, "cannot resolve packages: the machine is still applying its desired state")
		}
	}
	began := time.Now()
	resolution, err := a.config.Parts.Resolve(ctx, s.Machine, q)
	a.config.Logger.Info("resolved packages for a lock", "packages", len(resolution.GetPackages()), "took", time.Since(began), "error", err)
	if a.config.Parts.Settled != nil {
		a.config.Parts.Settled()
	}
	if hint := errs.HintOf(err); hint != "" {
		return nil, fmt.Errorf("%s; %s", text.Clip(err.Error(), maxResolveError), hint)
	}
	return resolution, err
}
