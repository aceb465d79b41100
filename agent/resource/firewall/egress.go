package firewall

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/metadata"
	"github.com/provisionr/provisionr/internal/port"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// bootstrapPath lists the servers' initial endpoints, and identityPath those from the latest session.
	bootstrapPath = "/etc/provisionr/bootstrap.json"
	identityPath  = conffile.StateDir + "/identity/state.json"

	ntpPort = 123
	dnsPort = 53
)

// serverPorts are the servers' ports for downloads, boot beacons and sessions.
var serverPorts = []*agentv1.PortRange{{First: port.API, Last: port.Agents}}

// agentPorts are the ports that agents probe on each other: the greeting and the canary.
var agentPorts = []*agentv1.PortRange{{First: port.Greeting, Last: port.Canary}}

const outputHead = `	chain output {
		type filter hook output priority filter; policy drop;
		oifname "lo" accept
`

const openFlows = "\t\tct state established,related accept\n"

const outputNeeded = `		meta l4proto icmp accept
		meta l4proto ipv6-icmp accept
		udp sport 68 udp dport 67 accept comment "dhcp"
		udp sport 546 udp dport 547 accept comment "dhcp6"
`

// outputTail rejects instead of dropping, so that programs fail at once with a clear error.
const outputTail = `		counter name "out-refused" reject with icmpx type admin-prohibited
	}
`

// exits are outbound destinations and ports that are found on the machine itself, in addition to those in its desired state.
type exits struct {
	// upstreams are the machine's original DNS servers.
	upstreams []string
	// servers are host:port of our servers.
	servers []string
	// sshPorts are the ports of sshd beside the wanted one.
	sshPorts []uint16
	isolated bool
}

func (e exits) equal(o exits) bool {
	return slices.Equal(e.upstreams, o.upstreams) && slices.Equal(e.servers, o.servers) &&
		slices.Equal(e.sshPorts, o.sshPorts) && e.isolated == o.isolated
}

// readExits reads the destinations from the agent's files.
func readExits(h *host.Host) (exits, error) {
	e := exits{isolated: conffile.Exists(h, isolatedPath)}
	upstreams, err := conffile.ReadOptional(h, conffile.UpstreamsPath, maxRecord)
	if err != nil {
		return e, err
	}
	e.upstreams = strings.Fields(string(upstreams))
	for _, path := range []string{bootstrapPath, identityPath} {
		content, err := conffile.ReadOptional(h, path, maxRules)
		if err != nil {
			return e, err
		}
		var places struct {
			AgentEndpoints []string `json:"agent_endpoints"`
			Endpoints      []string `json:"endpoints"`
		}
		if json.Unmarshal(content, &places) == nil {
			e.servers = append(append(e.servers, places.AgentEndpoints...), places.Endpoints...)
		}
	}
	slices.Sort(e.servers)
	e.servers = slices.Compact(e.servers)
	return e, nil
}

// output writes the outbound policy: what the machine needs to be managed, then the rules.
func (w *writer) output(e exits) error {
	w.counter("out-refused")
	if w.cutOff(e) {
		w.chains.WriteString(cutOffForward + outputHead + cutOffFlows + outputNeeded)
	} else {
		w.chains.WriteString(outputHead + openFlows + outputNeeded)
	}
	if err := w.management(e); err != nil {
		return err
	}
	if w.cutOff(e) && !e.isolated {
		w.chains.WriteString(onlyRestic)
	}
	for i, r := range w.state.Pool.Firewall.Egress {
		if e.isolated {
			break
		}
		if err := w.rule(outbound, fmt.Sprintf("egress%d", i), r); err != nil {
			return errs.New(errs.Invalid, "cannot make egress rule %q: %w", r.Name, err)
		}
	}
	w.chains.WriteString(outputTail)
	return nil
}

// management writes the rules that are needed to manage the machine, whatever the manifest says.
func (w *writer) management(e exits) error {
	m := w.state.Machine
	rules := []*agentv1.FirewallRule{
		{Name: "servers", Protocol: "tcp", Ports: serverPorts, Cidrs: m.GetServerRanges()},
		{Name: "agents", Protocol: "tcp", Ports: agentPorts, Pools: []string{m.GetPool()}},
	}
	for _, endpoint := range e.servers {
		rules = append(rules, endpointRule("servers", endpoint, "tcp"))
	}
	for _, endpoint := range m.GetDnsServers() {
		rules = append(rules, endpointRule("dns", endpoint, "udp"), endpointRule("dns", endpoint, "tcp"))
	}
	times := m.GetNtpServers()
	if len(times) == 0 || len(m.GetNtpPools()) > 0 {
		// The addresses of NTP pools and of the distribution's default servers change.
		times = append(slices.Clone(times), "any.invalid")
	}
	for _, server := range times {
		rules = append(rules, endpointRule("time", net.JoinHostPort(server, strconv.Itoa(ntpPort)), "udp"))
	}
	if proxy, err := url.Parse(m.GetHttpProxy()); err == nil && proxy.Hostname() != "" {
		port := cmp.Or(proxy.Port(), map[string]string{"https": "443"}[proxy.Scheme], "80")
		rules = append(rules, endpointRule("proxy", net.JoinHostPort(proxy.Hostname(), port), "tcp"))
	}
	// cloud-init asks at every boot, when this table is already loaded. Unanswered, it waits for minutes and then resets the machine.
	for _, endpoint := range metadata.Endpoints(m.GetMetadataService()) {
		rules = append(rules, endpointRule("metadata", endpoint, "tcp"))
	}
	for i, r := range append(rules, copyRule(w.state)) {
		if r == nil || slices.Contains(r.Pools, "") || w.cutOff(e) && r.Name == "proxy" || e.isolated && r.Name == "metadata" {
			continue
		}
		if err := w.rule(outbound, fmt.Sprintf("needed%d", i), r); err != nil {
			return err
		}
	}
	w.members("hosts", "upstream", e.upstreams)
	counter := w.counter("out-dns")
	for _, protocol := range []string{"udp", "tcp"} {
		for _, ip := range []string{"ip", "ip6"} {
			set := map[string]string{"ip": "hosts4_upstream", "ip6": "hosts6_upstream"}[ip]
			fmt.Fprintf(&w.chains, "\t\t%s daddr @%s %s dport %d counter name %q accept comment \"dns\"\n", ip, set, protocol, dnsPort, counter)
		}
	}
	if v := m.GetVpn(); v != nil {
		fmt.Fprintf(&w.chains, "\t\tudp sport %d counter name %q accept comment \"vpn\"\n", vpnPort(v), w.counter("out-vpn"))
	}
	return nil
}

// endpointRule allows one host:port. For a host name it allows the port on all addresses. It returns nil for an invalid endpoint.
func endpointRule(name, endpoint, protocol string) *agentv1.FirewallRule {
	hostname, port, err := net.SplitHostPort(endpoint)
	if err != nil {
		return nil
	}
	number, err := strconv.ParseUint(port, 10, 16)
	if err != nil || number == 0 {
		return nil
	}
	r := &agentv1.FirewallRule{
		Name: name, Protocol: protocol, Cidrs: []string{"0.0.0.0/0", "::/0"},
		Ports: []*agentv1.PortRange{{First: uint32(number), Last: uint32(number)}},
	}
	if a, err := netip.ParseAddr(hostname); err == nil {
		r.Cidrs = []string{a.WithZone("").Unmap().String()}
	}
	return r
}
