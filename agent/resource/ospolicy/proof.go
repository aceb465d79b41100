package ospolicy

import (
	"context"
	"fmt"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/effect"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

var proofs = []prove.Proof{{
	Name: agentv1.Proof_OSPOLICY, Covers: []string{"ospolicy"}, Judge: judge, Patient: true,
	Wanted: func(s *desired.State) bool {
		// The servers implement the reboot settings.
		o := s.Pool.GetOsPolicy()
		return o.GetUnattendedUpgrades() != "" || o.GetSelinux() != "" || o.GetApparmor() != ""
	},
}}

func judge(ctx context.Context, p *prove.Round) prove.Verdict {
	v := prove.Both(p.Resources("ospolicy", "ospolicy"), observe(p))
	if p.State.Pool.GetOsPolicy().GetUnattendedUpgrades() == "" {
		return v
	}
	// Otherwise apt's own timer installs upgrades, on all machines within the same hour, whatever the policy says.
	return effect.AptSetting(ctx, p, v, "APT::Periodic::Unattended-Upgrade", "0")
}

// observe checks that SELinux and AppArmor are running in the desired modes.
func observe(p *prove.Round) prove.Verdict {
	policy := p.State.Pool.GetOsPolicy()
	if policy.GetSelinux() == "" && policy.GetApparmor() == "" {
		return prove.Nothing
	}
	const expected = "ospolicy as desired"
	if p.State.Machine.GetSharedKernel() {
		return prove.SharedKernel(expected)
	}
	var wrong []string
	if want := policy.GetSelinux(); want != "" {
		now := "disabled"
		if content, err := p.Host.ReadFile("/sys/fs/selinux/enforce"); err == nil {
			now = map[string]string{"0": "permissive", "1": "enforcing"}[strings.TrimSpace(string(content))]
		}
		if now != want {
			wrong = append(wrong, fmt.Sprintf("SELinux is %s, not %s", now, want))
		}
	}
	if want := policy.GetApparmor(); want != "" {
		now := "disabled"
		if content, err := p.Host.ReadFile("/sys/module/apparmor/parameters/enabled"); err == nil && strings.TrimSpace(string(content)) == "Y" {
			now = "enabled"
		}
		if now != want {
			wrong = append(wrong, fmt.Sprintf("AppArmor is %s, not %s", now, want))
		}
	}
	return prove.Mismatch(expected, wrong, "a reboot may be needed: provisionr machine reboot "+p.State.Machine.GetName())
}
