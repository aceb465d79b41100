package agent

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/cloudinit"
)

// lockoutTimeout bounds the search for lockouts, which delays the first run of an adopted machine.
const lockoutTimeout = time.Minute

// lockouts says who could no longer log in at all if a state were enforced. That a kind cannot tell counts as a lockout.
func lockouts(ctx context.Context, s *desired.State, h *host.Host) (all []string) {
	for _, k := range Kinds() {
		if k.Lockouts == nil {
			continue
		}
		found, err := k.Lockouts(ctx, s, h)
		if err != nil {
			found = []string{fmt.Sprintf("the %s settings may lock people out: %v", k.Name, err)}
		}
		all = append(all, found...)
	}
	return all
}

// decideAudit decides once whether a machine that was adopted without a choice enforces its pool, or waits for `machine enforce`.
func (a *Agent) decideAudit(s *desired.State) error {
	h, find := a.config.Host, a.config.Parts.Lockouts
	if mode, _ := h.ReadFile(cloudinit.AuditPath); string(mode) != cloudinit.AuditUndecided {
		return nil
	}
	// If the pool audits, the plan that ends its audit mode names the losses.
	if find != nil && !s.Pool.GetAudit() {
		ctx, cancel := context.WithTimeout(context.Background(), lockoutTimeout)
		defer cancel()
		if found := find(ctx, s, h); len(found) > 0 {
			return h.WriteFile(cloudinit.AuditPath, []byte(strings.Join(found, "; ")), host.Attributes{Mode: 0o600})
		}
	}
	return h.Remove(cloudinit.AuditPath)
}
