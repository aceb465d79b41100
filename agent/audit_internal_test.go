package agent

import (
	"context"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Safeguard: An approval to end audit mode covers only the losses that it named.
func TestAuditEndsOnlyWithAllLossesAccepted(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, cloudinit.AuditPath, "")
	lost := []string{"a port", "a login"}
	a := &Agent{config: Config{Host: &h, Parts: Parts{Losses: func(context.Context, *desired.State, *host.Host) []string { return lost }}}}
	enforcing := &desired.State{Pool: &agentv1.PoolComponent{}}
	a.state.Store(audited(enforcing, &h))
	for n := range len(lost) + 1 {
		_, err := a.endAudit(t.Context(), &agentv1.Enforce{AcceptedLosses: lost[:n]})
		if refused := n < len(lost); (err != nil) != refused || audited(enforcing, &h).Pool.Audit != refused {
			t.Errorf("with %d accepted: %v", n, err)
		}
	}
}
