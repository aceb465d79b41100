package service

import (
	"context"

	"github.com/provisionr/provisionr/agent/converge/vitals"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/observe"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// failObjections fails an otherwise proven verdict if a service runs, but has logged that it cannot use its files.
func failObjections(ctx context.Context, p *prove.Round, monitor *vitals.Monitor, v prove.Verdict) prove.Verdict {
	if v.State != agentv1.ProofState_PROOF_STATE_PROVEN {
		return v
	}
	pool := starts.Of(p.State, p.Host)
	logged := func(group string) []string { return observe.Groups(p.Host, []string{group}).LastLogged() }
	for _, want := range p.State.Pool.GetServices() {
		inputs := func() []string { return pool.Inputs(want) }
		if !vitals.Followed(want) {
			continue
		}
		if f := monitor.Objection(ctx, want.Name, inputs, logged); f != nil {
			return prove.FailedWith(v.Expected, f.Of("service/"+want.Name))
		}
	}
	return v
}
