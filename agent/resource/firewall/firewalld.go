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

// deferring makes firewalld accept what its zones would reject for lack of a rule, so that our table decides (firewalld.policy(5)). A
// positive priority comes after the zones' own rules (firewalld.policies(5)), so what they block on purpose, as fail2ban does, stays
// blocked.
const deferring = `<?xml version="1.0" encoding="utf-8"?>
<!-- Managed by provisionr-agent. -->
<policy target="ACCEPT" priority="30000">
  <description>The table inet provisionr decides.</description>
  <ingress-zone name="ANY"/>
  <egress-zone name="%s"/>
</policy>
`

// reloadFirewalld returns when the new rules are in force, which systemctl reload does not.
var reloadFirewalld = []string{"firewall-cmd", "--reload"}

// defers reports whether firewalld is installed and should leave the decision to our table. A packet must pass both.
func (f *firewall) defers() bool {
	if !f.enabled || !conffile.Exists(f.host, firewalldConf) {
		return false
	}
	// A pool that runs firewalld itself wants both.
	if slices.ContainsFunc(f.state.Pool.GetServices(), func(s *agentv1.Service) bool { return s.Name == firewalldUnit }) {
		return false
	}
	// On the systems that 0.2.0 accepted, a firewalld beside an existing table may have been set up by hand. An upgrade of the agent must
	// not open what it closes.
	first := !conffile.Exists(f.host, rulesPath)
	return first || conffile.Exists(f.host, inputPolicy) || distro.Enterprise(f.state.Machine.GetOs().GetDistribution())
}

// policies returns firewalld's files as desired.
func (f *firewall) policies() *conffile.Set {
	defers, vpn := f.defers(), f.state.Machine.GetVpn()
	forwards := vpn.GetGateway() || vpn.GetRelay()
	return conffile.NewSet(f.host, "firewalld",
		conffile.File{Path: inputPolicy, Content: fmt.Appendf(nil, deferring, "HOST"), Absent: !defers},
		conffile.File{Path: forwardPolicy, Content: fmt.Appendf(nil, deferring, "ANY"), Absent: !defers || !forwards})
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
