package firewall

import (
	"slices"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Table returns the rules in the form sent to agents, with the SSH rule first. Agents move drop rules to the front and add the built-in
// rules, which results in [Firewall.Policy]. The source "self" is resolved to pool, "network" to the ranges in networks, and roles with
// poolsOf.
func (f Firewall) Table(pool string, networks []string, poolsOf func(role string) []string) *agentv1.Firewall {
	out := &agentv1.Firewall{Enabled: !f.Disabled}
	for _, r := range f.Rules {
		out.Rules = append(out.Rules, r.wire(pool, networks, poolsOf))
	}
	for _, r := range f.Egress {
		out.Egress = append(out.Egress, r.wire(pool, networks, poolsOf))
	}
	return out
}

func (r Rule) wire(pool string, networks []string, poolsOf func(role string) []string) *agentv1.FirewallRule {
	rule := &agentv1.FirewallRule{Name: r.Name, Protocol: r.Protocol.wire(), Drop: r.Drop}
	for _, p := range r.Ports {
		rule.Ports = append(rule.Ports, &agentv1.PortRange{First: uint32(p.First), Last: uint32(p.Last)})
	}
	for _, s := range r.From {
		switch s.Kind {
		case Any:
			rule.Cidrs = append(rule.Cidrs, everywhere4.String(), everywhere6.String())
		case Network:
			rule.Cidrs = append(rule.Cidrs, networks...)
		case Range:
			rule.Cidrs = append(rule.Cidrs, s.Range.String())
		case Self:
			rule.Pools = append(rule.Pools, pool)
		case Pool:
			rule.Pools = append(rule.Pools, s.Name)
		case Role:
			rule.Pools = append(rule.Pools, poolsOf(s.Name)...)
		case Machine:
			rule.Machines = append(rule.Machines, s.Name)
		case VPN:
			rule.Vpn = true
		}
	}
	for _, list := range []*[]string{&rule.Cidrs, &rule.Pools, &rule.Machines} {
		slices.Sort(*list)
		*list = slices.Compact(*list)
	}
	return rule
}
