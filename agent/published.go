package agent

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// provesPorts reports whether s lists published ports (the ports of the pool's endpoints) and this agent is able to check them.
func (p *proofScheduler) provesPorts(s *desired.State) bool {
	return p.published != nil && s != nil && len(s.Pool.GetPublishedPorts()) > 0
}

// provePorts checks the published ports, publishes the results as proofs, and reports whether all ports are open.
func (p *proofScheduler) provePorts(ctx context.Context) bool {
	p.provingPorts.Lock()
	defer p.provingPorts.Unlock()
	s, at := p.stateToProve()
	if !p.provesPorts(s) && len(p.ports.proofs) == 0 {
		return true
	}
	found := p.published(ctx, s)
	if ctx.Err() != nil {
		return false // cancelled, so the result is meaningless
	}
	p.publish(&p.ports, roundResult{found, at}, false)
	return !slices.ContainsFunc(found, func(proof *agentv1.Proof) bool { return !proof.GetHolds() })
}
