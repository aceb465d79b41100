package prove

import (
	"context"
	"fmt"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// services proves that the pool's services are as desired and still running, since one may have exited after the last run. A one-shot
// service counts as up unless it failed.
func (p *Prover) services(ctx context.Context, s *desired.State, run outcomes) verdict {
	v := resources(run, "services", "service", "daemon")
	for _, want := range s.Pool.GetServices() {
		if v.state != agentv1.ProofState_PROOF_STATE_PROVEN || !want.GetRunning() || host.IsTemplate(want.GetName()) {
			continue
		}
		u, err := p.host.Units.Unit(ctx, want.GetName())
		switch {
		case err != nil:
			return unprovable(v.expected, fmt.Sprintf("cannot ask for %s: %s", want.GetName(), firstLine(err.Error())), "see whether systemd answers on the machine")
		case !u.Runs() && !u.Ended() && !u.Working():
			return failed(v.expected, fmt.Sprintf("%s does not stay up: it is %s", want.GetName(), u.Active), "see journalctl -u "+want.GetName()+" on the machine")
		}
	}
	return v
}
