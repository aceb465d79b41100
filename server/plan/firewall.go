package plan

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/port"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/reach"
	"github.com/provisionr/provisionr/server/state"
)

// compare adds what an existing pool's firewall starts and stops admitting to the losses of the first change that touches it.
func (n *neighbours) compare(c *provisionrv1.Change, pool string) {
	was, is := n.before.Pool(pool), n.after.Pool(pool)
	if n.compared[pool] || was == nil || is == nil || n.gone() {
		return
	}
	n.compared[pool] = true
	for _, text := range n.exposure(was, is) {
		c.Losses = append(c.Losses, n.line(c, pool, text))
	}
	n.leaveBehind(c, was, is)
}

// leaveBehind adds what other pools stop admitting from machines that get a new network, because their rules name only an old one.
func (n *neighbours) leaveBehind(c *provisionrv1.Change, was, is *provisionrv1.Pool) {
	old, now, name := n.before.NamedPlaces(was), n.after.NamedPlaces(is), is.GetMetadata().GetName()
	for _, at := range now {
		// A new place may get machines from any old one, and a place that stays from those that are left.
		var from []netip.Addr
		for _, source := range old {
			if a := addressIn(n.before, source); a.IsValid() && !(slices.Contains(old, at) && slices.Contains(now, source)) {
				from = append(from, a)
			}
		}
		to := addressIn(n.after, at)
		if len(from) == 0 || !to.IsValid() {
			continue
		}
		for other := range n.after.Pools() {
			pool := other.GetMetadata().GetName()
			if pool == name || n.before.Pool(pool) == nil || n.gone() {
				continue
			}
			before, _, _ := reach.Policies(n.before, n.before.Pool(pool)) // Validation refuses rules that give an error.
			after, _, _ := reach.Policies(n.after, other)
			for _, t := range reach.LeftBehind(before, after, name, from, to) {
				n.lose(IngressClosed, pool, trafficKey(t))
				text := fmt.Sprintf("%s is not open to %s in network %s; name pool:%[2]s in the rule", portsOf(t), name, at.Network)
				c.Losses = append(c.Losses, n.line(c, pool, text))
			}
		}
	}
}

// addressIn returns an address in a place's network, or the zero Addr if its range is not known.
func addressIn(s *state.Snapshot, at state.Place) netip.Addr {
	prefix, _ := netip.ParsePrefix(s.Network(at.Network).GetSpec().GetCidr())
	return prefix.Addr()
}

// agentRule reports whether a rule is the built-in one for the agent's port, which follows a pool's network wherever that is.
func agentRule(r firewall.Rule) bool {
	return r.Own && r.Protocol == firewall.TCP && r.Ports[0].Contains(port.Greeting)
}

func (n *neighbours) exposure(was, is *provisionrv1.Pool) (lost listing) {
	before, now := was.GetSpec().GetFirewall(), is.GetSpec().GetFirewall()
	if now.GetDisabled() {
		if !before.GetDisabled() {
			lost.add("the firewall is disabled: every listening port is exposed")
		}
		return lost
	}
	oldIn, oldOut, errBefore := reach.Policies(n.before, was)
	newIn, newOut, errAfter := reach.Policies(n.after, is)
	if errBefore != nil || errAfter != nil {
		return nil // Validation refuses such rules.
	}
	oldIn.Policy, newIn.Policy = slices.DeleteFunc(oldIn.Policy, agentRule), slices.DeleteFunc(newIn.Policy, agentRule)
	say := func(kind LossKind, format string, from, to firewall.Side) {
		all, ok := firewall.Gained(from, to)
		if !ok {
			lost.add("the firewall has too many sources and ports to compare: this change may open or close something")
		}
		for _, t := range all {
			n.lose(kind, is.GetMetadata().GetName(), trafficKey(t))
			ports := portsOf(t)
			if inbound := kind == IngressOpened || kind == IngressClosed; inbound && ports == fmt.Sprint("tcp ", firewall.SSHPort(is.GetSpec())) {
				ports = "ssh (" + ports + ")"
			}
			lost.add(format, ports, n.sourceName(t.Source))
		}
	}
	say(IngressOpened, "%s is opened to %s", oldIn, newIn)
	say(IngressClosed, "%s is no longer open to %s", newIn, oldIn)
	if HasGroup(n.before, was) {
		for _, kept := range missing(reach.KeptOut(n.before, was), reach.KeptOut(n.after, is), itself) {
			n.lose(IngressOpened, is.GetMetadata().GetName(), kept)
			lost.add("the cloud may no longer keep out %s", kept)
		}
	}
	switch wasFree, isFree := before.GetDisabled() || len(before.GetEgress()) == 0, len(now.GetEgress()) == 0; {
	case isFree && !wasFree:
		lost.add("all egress rules are removed: the machines can connect anywhere")
	case wasFree && !isFree:
		lost.add("the machines can connect only where the egress rules allow")
	default:
		say(EgressOpened, "the machines can now connect to %[2]s on %[1]s", oldOut, newOut)
		say(EgressClosed, "the machines can no longer connect to %[2]s on %[1]s", newOut, oldOut)
	}
	return distinct(lost)
}

func trafficKey(t firewall.Traffic) string { return fmt.Sprint(t.Protocol, t.Ports, t.Source) }

// portsOf returns a text such as "tcp 80,8000-8010" or "protocol vrrp".
func portsOf(t firewall.Traffic) string {
	switch {
	case t.Protocol == firewall.All:
		return "every other protocol"
	case !t.Protocol.HasPorts():
		return "protocol " + t.Protocol.Name()
	}
	var ranges []string
	for _, p := range t.Ports {
		ranges = append(ranges, p.String())
	}
	return string(t.Protocol) + " " + strings.Join(ranges, ",")
}

func (n *neighbours) sourceName(s firewall.Source) string {
	switch {
	case s.Kind == firewall.Any:
		return "everybody"
	case s.Kind == firewall.Pool && !n.sees(s.Name):
		return "a pool that you cannot see"
	}
	return s.String()
}

// HasGroup reports whether a cloud's firewall is in front of any of a pool's machines.
func HasGroup(s *state.Snapshot, pool *provisionrv1.Pool) bool {
	return slices.ContainsFunc(s.Places(pool), func(at state.Place) bool { return spec.Cloud(s.Provider(at.Provider)) })
}

// closesPort reports whether an existing pool's firewall stops admitting something.
func (r *Plan) closesPort(pool string) bool {
	before, _, _ := reach.Policies(r.Before, r.Before.Pool(pool)) // Validation refuses rules that give an error.
	after, _, _ := reach.Policies(r.After, r.After.Pool(pool))
	closed, _ := firewall.Gained(after, before)
	return len(closed) > 0
}
