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

// findLockouts describes the users who would be unable to log in at all if s were enforced. If a kind of resource cannot determine
// that, its error is listed as a lockout.
func findLockouts(ctx context.Context, s *desired.State, h *host.Host) (all []string) {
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

// decideAudit chooses the mode of an existing machine that was adopted without a choice between enforcing and auditing (only reporting
// differences). If enforcing would lock somebody out, it writes the reasons to the audit file, and the machine audits until an operator
// runs `machine enforce`. Otherwise it removes the file. The decision is made only once.
func (a *Agent) decideAudit(s *desired.State) error {
	h, find := a.config.Host, a.config.Parts.Lockouts
	if mode, _ := h.ReadFile(cloudinit.AuditPath); string(mode) != cloudinit.AuditUndecided {
		return nil
	}
	// If the whole pool is in audit mode, no search is needed: the plan that ends that mode will list the lost access.
	if find != nil && !s.Pool.GetAudit() {
		ctx, cancel := context.WithTimeout(context.Background(), lockoutTimeout)
		defer cancel()
		if found := find(ctx, s, h); len(found) > 0 {
			return h.WriteFile(cloudinit.AuditPath, []byte(strings.Join(found, "; ")), host.Attributes{Mode: 0o600})
		}
	}
	return h.Remove(cloudinit.AuditPath)
}
