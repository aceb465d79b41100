package vpn

import (
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

const (
	// joinedTable is a routing table with one route, into the VPN. Its number and the priorities below are arbitrary, and not reserved.
	joinedTable = 7446
	// Rules with exemptPriority are evaluated first, and exempt packets from the rules with joinedPriority.
	exemptPriority, joinedPriority = 7446, 7447
)

// policyRouting is the routing for a VPN that joins several networks. It sends the traffic for the other networks into the VPN, with
// the machine's own address as the source. Plain routes would not work, because WireGuard's own packets may go to the same addresses,
// and the Provisionr servers must stay reachable without the VPN. For example, traffic to the joined network 10.2.0.0/16 enters the
// VPN, except for UDP from WireGuard's port and traffic to a server in that network.
type policyRouting struct {
	source netip.Addr
	rules  []rtnl.Rule
}

// policyRoutingFor returns the rules that a machine needs.
func policyRoutingFor(s *desired.State, port int) policyRouting {
	source, _ := netip.ParseAddr(s.Machine.GetAddress())
	others, relayed := prefixes(s.Machine.GetVpn().GetJoined()), prefixes(s.Machine.GetVpn().GetRelayed())
	if !source.Is4() {
		return policyRouting{}
	}
	j := policyRouting{source: source}
	if len(others) > 0 {
		j.rules = append(j.rules, rtnl.Rule{Priority: exemptPriority, Table: rtnl.MainTable, UDPSource: uint16(port)})
	}
	for _, server := range prefixes(s.Machine.GetServerRanges()) {
		if slices.ContainsFunc(others, server.Overlaps) {
			j.rules = append(j.rules, rtnl.Rule{Priority: exemptPriority, Table: rtnl.MainTable, To: server})
		}
	}
	for _, to := range others {
		j.rules = append(j.rules, rtnl.Rule{Priority: joinedPriority, Table: joinedTable, To: to})
	}
	for _, from := range relayed {
		j.rules = append(j.rules, rtnl.Rule{Priority: joinedPriority, Table: joinedTable, From: from, In: Link})
	}
	return j
}

// prefixes parses ranges that were validated.
func prefixes(texts []string) (all []netip.Prefix) {
	for _, text := range texts {
		if p, err := netip.ParsePrefix(text); err == nil {
			all = append(all, p.Masked())
		}
	}
	return all
}

// diverting returns the rules that lead into the VPN.
func diverting(rules []rtnl.Rule) []rtnl.Rule {
	return slices.DeleteFunc(slices.Clone(rules), func(r rtnl.Rule) bool { return r.Table != joinedTable })
}

// ruleChange lists the required changes to the rules and to their table.
type ruleChange struct {
	present, add, remove []rtnl.Rule
	// exit is the default route to set in joinedTable, or nil if it needs no change.
	exit *rtnl.Exit
}

// differences compares the machine's rules with the desired ones. It never removes the table's route, which is harmless without rules
// and disappears with the interface.
func (j policyRouting) differences(link int) (c ruleChange, err error) {
	if c.present, err = rtnl.Rules(exemptPriority, joinedPriority); err != nil {
		return c, err
	}
	c.add = slices.DeleteFunc(slices.Clone(j.rules), func(r rtnl.Rule) bool { return slices.Contains(c.present, r) })
	c.remove = slices.DeleteFunc(slices.Clone(c.present), func(r rtnl.Rule) bool { return slices.Contains(j.rules, r) })
	if len(j.rules) == 0 {
		return c, nil
	}
	exit := rtnl.Exit{Table: joinedTable, Link: link, Source: j.source}
	has, err := rtnl.HasExit(exit)
	if !has {
		c.exit = &exit
	}
	return c, err
}

func (c ruleChange) lines() (lines []string) {
	if c.exit != nil {
		lines = append(lines, fmt.Sprintf("+route default from %s in table %d", c.exit.Source, joinedTable))
	}
	for _, r := range c.remove {
		lines = append(lines, "-rule "+r.String())
	}
	for _, r := range c.add {
		lines = append(lines, "+rule "+r.String())
	}
	return lines
}

// apply adds exemptions first and removes them last.
func (c ruleChange) apply() error {
	if c.exit != nil {
		if err := rtnl.SetExit(*c.exit); err != nil {
			return err
		}
	}
	for _, r := range c.add {
		if err := rtnl.AddRule(r); err != nil {
			return err
		}
	}
	for _, r := range slices.Backward(c.remove) {
		if err := rtnl.DeleteRule(r); err != nil {
			return err
		}
	}
	return nil
}

// undo returns commands that restore the present rules, however much of the change was made.
func (c ruleChange) undo() (all [][]string) {
	if len(c.add)+len(c.remove) == 0 {
		return nil
	}
	for _, priority := range []int{joinedPriority, exemptPriority} {
		all = append(all, []string{"ip", "rule", "flush", "priority", strconv.Itoa(priority), "protocol", "kernel"})
	}
	for _, r := range c.present {
		all = append(all, strings.Fields("ip rule add "+r.String()))
	}
	return all
}

// removeRules removes all rules of the VPN.
func removeRules() error {
	c, err := policyRouting{}.differences(0)
	if err != nil {
		return err
	}
	return c.apply()
}
