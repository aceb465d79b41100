package hadoop

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/prove"
)

// uniqueName proves that the machine's name is fully qualified, also as programs see it, and that no other member in its desired state
// has it.
func uniqueName(ctx context.Context, p *prove.Round) prove.Verdict {
	fqdn := p.State.Machine.GetFqdn()
	expected := cmp.Or(fqdn, "a name") + " is dotted and unique"
	if !strings.Contains(strings.Trim(fqdn, "."), ".") {
		return prove.Failed(expected, fmt.Sprintf("%q has no domain", fqdn), "give the pool a zone with a domain")
	}
	for pool, members := range p.State.Members {
		for _, m := range members {
			if strings.EqualFold(m.Fqdn, fqdn) && (pool != p.State.Machine.GetPool() || m.Index != p.State.Machine.GetIndex()) {
				return prove.Failed(expected, "machine "+m.Name+" has it too", "rename one of the pools")
			}
		}
	}
	// hadoop.getent reports a lookup that fails.
	if names, _ := p.Reversed(ctx, p.State.Machine.GetAddress()); len(names) > 0 && !strings.Contains(strings.Trim(names[0], "."), ".") {
		return prove.Failed(expected, "programs call it "+names[0], checkResolver)
	}
	return prove.Proven(expected, expected)
}

// privateAddress proves that the name's A record is the private address, and that an interface has it.
func privateAddress(ctx context.Context, p *prove.Round) prove.Verdict {
	address, err := netip.ParseAddr(p.State.Machine.GetAddress())
	if err != nil {
		return prove.Unprovable("a private address", "none is known yet", "wait until the machine has an address")
	}
	expected := fmt.Sprintf("%s is %s, private, on an interface", p.State.Machine.GetFqdn(), address)
	// RFC 6598's range is private too: providers give it to machines.
	if shared := netip.MustParsePrefix("100.64.0.0/10"); !address.IsPrivate() && !shared.Contains(address) {
		return prove.Failed(expected, address.String()+" is not a private address", "put the pool into a private network")
	}
	if _, ok := p.PrimaryLink(p.State); !ok {
		return prove.Failed(expected, "no interface has it", "see whether something else configures the network of the machine")
	}
	return prove.Mismatch(expected, p.CheckForwardDNS(ctx, p.State, p.State.Machine.GetFqdn(), address), prove.DNSRemedy)
}

// singlePTR proves that each DNS server by itself has exactly one name for the address.
func singlePTR(ctx context.Context, p *prove.Round) prove.Verdict {
	wrong, err := p.CheckReverseDNS(ctx, p.State)
	if err != nil {
		return prove.Unprovable("exactly one PTR", "no address is known yet", "wait until the machine has an address")
	}
	expected := fmt.Sprintf("exactly one PTR of %s, %s", p.State.Machine.GetAddress(), p.State.Machine.GetFqdn())
	return prove.Mismatch(expected, wrong, prove.DNSRemedy)
}

// neverLoopback proves that the machine's own name does not resolve to a loopback address, not even in /etc/hosts.
func neverLoopback(ctx context.Context, p *prove.Round) prove.Verdict {
	expected := p.State.Machine.GetFqdn() + " is never a loopback address"
	const remedy = "remove the name from the loopback lines of /etc/hosts, and check what writes them: cloud-init's manage_etc_hosts, or the image"
	content, err := p.Host.ReadFile("/etc/hosts")
	if err != nil {
		return prove.Unprovable(expected, "/etc/hosts cannot be read", "see /etc/hosts on the machine")
	}
	names := []string{p.State.Machine.GetFqdn(), p.State.Machine.GetName()}
	own := func(name string) bool {
		return slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, name) })
	}
	for line := range strings.Lines(string(content)) {
		line, _, _ = strings.Cut(line, "#")
		fields := strings.Fields(line)
		if len(fields) < 2 || !slices.ContainsFunc(fields[1:], own) {
			continue
		}
		if a, err := netip.ParseAddr(fields[0]); err == nil && a.IsLoopback() {
			return prove.Failed(expected, "/etc/hosts has "+strings.Join(fields, " "), remedy)
		}
	}
	for _, name := range names {
		got, err := p.Lookup(ctx, name)
		if err != nil && name == p.State.Machine.GetFqdn() {
			return prove.Failed(expected, name+": "+prove.LookupError(err), remedy)
		}
		if slices.ContainsFunc(got, func(a netip.Addr) bool { return a.Unmap().IsLoopback() }) {
			return prove.Failed(expected, name+" is "+prove.JoinAddrs(got), remedy)
		}
	}
	return prove.Proven(expected, expected)
}
