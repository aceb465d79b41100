package resolver

import (
	"context"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/dnsserver/zone"
)

// unroutedPath lists the zones in the drop-in that the running systemd-resolved has not loaded. It is in /run, because a boot loads all
// zones.
const unroutedPath = "/run/provisionr-agent/unrouted-zones"

const (
	dropInHead  = "# Managed by provisionr-agent.\n[Resolve]\n"
	routePrefix = "Domains=~"
	// maxDropIn bounds what is read of the drop-in and of unroutedPath.
	maxDropIn = 4 << 20
)

// dropIn renders the resolved.conf(5) that routes the zones to the stub, the agent's DNS server on loopback.
func dropIn(f facts, zones []string) []byte {
	var b strings.Builder
	b.WriteString(dropInHead)
	if len(f.displaced) > 0 {
		b.WriteString("DNS=\n") // empties the list
	}
	b.WriteString("DNS=" + stub.String() + "\n")
	for _, z := range zones {
		b.WriteString(routePrefix + z + "\n")
	}
	return []byte(b.String())
}

// routedZones returns the zones that the running systemd-resolved sends to the stub alone. ok is false if it may not know the stub at all,
// because the drop-in is missing, is not the agent's, or was written for other global servers.
func (r *resolver) routedZones(f facts) (zones []string, ok bool, err error) {
	text, err := r.read(dropInPath)
	if err != nil {
		return nil, false, err
	}
	zones = strings.Fields(strings.ReplaceAll(strings.TrimPrefix(text, string(dropIn(f, nil))), routePrefix, ""))
	if string(dropIn(f, zones)) != text {
		return nil, false, nil
	}
	text, err = r.read(unroutedPath)
	return subtract(zones, strings.Fields(text)), true, err
}

// read returns a file's text, which is empty if the file is missing.
func (r *resolver) read(path string) (string, error) {
	b, err := conffile.ReadOptional(r.host, path, maxDropIn)
	return string(b), err
}

func subtract[T comparable](list, others []T) []T {
	return slices.DeleteFunc(slices.Clone(list), func(s T) bool { return slices.Contains(others, s) })
}

// planRoutes plans the drop-in. systemd-resolved reads it only when it restarts, which loses the queries in flight, so a new zone waits
// for the next boot unless this machine needs its route.
func (r *resolver) planRoutes(p *plan, f facts) error {
	routed, known, err := r.routedZones(f)
	if err != nil {
		return err
	}
	p.settings = conffile.NewSet(r.host, "resolver", conffile.File{Path: dropInPath, Content: dropIn(f, r.zones)})
	p.reload = func(ctx context.Context) error {
		if err := r.host.Units.ReloadOrRestart(ctx, resolvedUnit); err != nil {
			return err
		}
		return conffile.Remove(r.host, unroutedPath)
	}
	if !known {
		return nil
	}
	unrouted := subtract(r.zones, routed)
	p.noReloadFiles = []conffile.File{
		{Path: unroutedPath, Content: []byte(strings.Join(unrouted, "\n")), Absent: len(unrouted) == 0},
		{Path: dropInPath, Content: dropIn(f, r.zones)},
	}
	if len(unrouted) > 0 {
		p.neededZone = r.neededZone(routed, unrouted, searchDomains(f.uplinks))
	}
	if p.neededZone != "" {
		p.stale = resolvedUnit + ": does not route " + p.neededZone + " to the stub"
	}
	return nil
}

// neededZone returns an unrouted zone that cannot rely on resolved's default route, or "". The default route queries both the stub and
// the links' servers, and the first answer wins (systemd-resolved.service(8), "Protocols and Routing"). A cloud's own name for a peer's
// address could therefore win. Also, a name below a link's search domain is sent only to that link.
func (r *resolver) neededZone(routed, unrouted, search []string) string {
	for _, z := range unrouted {
		if enclosing(search, z) != "" && enclosing(routed, z) == "" {
			return z
		}
	}
	for _, name := range usedNames(r.state) {
		if z := enclosing(unrouted, name); z != "" && enclosing(routed, name) == "" {
			return z
		}
	}
	return ""
}

// enclosing returns the first of the domains that contains the name, or "".
func enclosing(domains []string, name string) string {
	for _, d := range domains {
		if rest, ok := strings.CutSuffix(name, d); ok && (rest == "" || strings.HasSuffix(rest, ".")) {
			return d
		}
	}
	return ""
}

// usedNames returns the sorted forward and reverse DNS names that this machine must be able to resolve. Machines in the same domain and
// network are covered by this machine's own name and by the network's reverse zones, so adding or removing them does not change the
// result. Only machines in another domain or network add names.
func usedNames(s *desired.State) []string {
	names := []string{s.Machine.GetFqdn()}
	network, err := netip.ParsePrefix(s.Machine.GetCidr())
	if err == nil {
		names = append(names, zone.ReverseZones(network)...)
	}
	addAddress := func(address string) {
		if a, err := netip.ParseAddr(address); err == nil && !network.Contains(a) {
			names = append(names, zone.ReverseName(a))
		}
	}
	addAddress(s.Machine.GetAddress())
	for _, members := range s.Members {
		for _, m := range members {
			if _, domain, _ := strings.Cut(m.GetFqdn(), "."); domain != s.Machine.GetDomain() {
				names = append(names, m.GetFqdn())
			}
			addAddress(m.GetAddress())
		}
	}
	for i, name := range names {
		names[i] = strings.TrimSuffix(name, ".")
	}
	slices.Sort(names)
	return names
}

// searchDomains returns the search list of a resolv.conf(5).
func searchDomains(text string) (domains []string) {
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 0 && f[0] == "search" {
			domains = f[1:]
		}
	}
	return domains
}
