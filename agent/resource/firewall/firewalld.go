package firewall

import (
	"context"
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/command"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/distro"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	firewalldUnit = "firewalld.service"
	firewalldConf = "/etc/firewalld/firewalld.conf"
	// inputPolicy is for packets to the machine, and forwardPolicy for those that a VPN gateway or relay passes on.
	inputPolicy   = "/etc/firewalld/policies/provisionr.xml"
	forwardPolicy = "/etc/firewalld/policies/provisionr-vpn.xml"
)

// acceptPolicyXML is the template of a policy that makes firewalld accept the packets that its zones would reject for lack of a rule,
// so that our nftables table decides (firewalld.policy(5)). A positive priority comes after the zones' own rules
// (firewalld.policies(5)), so explicit blocks, such as fail2ban's, still apply.
const acceptPolicyXML = `<?xml version="1.0" encoding="utf-8"?>
<!-- Managed by provisionr-agent. -->
<policy target="ACCEPT" priority="30000">
  <description>The table inet provisionr decides.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="%s"/>
</policy>
`

// reloadFirewalld is the command that reloads firewalld. Unlike systemctl reload, it waits until the new rules are in force.
var reloadFirewalld = []string{"firewall-cmd", "--reload"}

// overridesFirewalld reports whether firewalld is installed and should leave the decision to our table. A packet must pass both.
func (f *firewall) overridesFirewalld() bool {
	if !f.enabled || !conffile.Exists(f.host, firewalldConf) {
		return false
	}
	// If the pool lists firewalld as a service, both firewalls are meant to filter.
	if slices.ContainsFunc(f.state.Pool.GetServices(), func(s *agentv1.Service) bool { return s.Name == firewalldUnit }) {
		return false
	}
	// On the distributions that version 0.2.0 supported, an operator may have set up firewalld by hand alongside our existing table. An
	// upgrade of the agent must not open the ports that it blocks.
	firstApply := !conffile.Exists(f.host, rulesPath)
	return firstApply || conffile.Exists(f.host, inputPolicy) || distro.Enterprise(f.state.Machine.GetOs().GetDistribution())
}

// policies returns firewalld's files as desired.
func (f *firewall) policies() *conffile.Set {
	override, vpn := f.overridesFirewalld(), f.state.Machine.GetVpn()
	forwards := vpn.GetGateway() || vpn.GetRelay()
	return conffile.NewSet(f.host, "firewalld",
		conffile.File{Path: inputPolicy, Content: fmt.Appendf(nil, acceptPolicyXML, "HOST"), Absent: !override},
		conffile.File{Path: forwardPolicy, Content: fmt.Appendf(nil, acceptPolicyXML, "ANY"), Absent: !override || !forwards})
}

// applyPolicies writes the policies and has a running firewalld read them.
func (f *firewall) applyPolicies(ctx context.Context) error {
	return f.policies().Apply(func() error {
		if runs, err := f.firewalldRuns(ctx); err != nil || !runs {
			return err
		}
		_, err := command.Run(ctx, f.host, host.Command{Path: reloadFirewalld[0], Args: reloadFirewalld[1:], Timeout: 4 * nftTimeout})
		return err
	})
}

func (f *firewall) firewalldRuns(ctx context.Context) (bool, error) {
	u, err := f.host.Units.Unit(ctx, firewalldUnit)
	return u.Runs(), err
}
