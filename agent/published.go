package agent

import (
	"context"
	"slices"

	"github.com/provisionr/provisionr/agent/desired"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// provesPorts reports whether a state has published ports that this agent can prove.
func (p *proofs) provesPorts(s *desired.State) bool {
	return p.published != nil && s != nil && len(s.Pool.GetPublishedPorts()) > 0
}

// provePorts proves the published ports and reports whether all are open.
func (p *proofs) provePorts(ctx context.Context) bool {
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
	p.publish(&p.ports, set{found, at}, false)
	return !slices.ContainsFunc(found, func(proof *agentv1.Proof) bool { return !proof.GetHolds() })
}
