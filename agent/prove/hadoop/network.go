package hadoop

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// getentBatch keeps the output of one getent(1) within what host.Commands returns.
	getentBatch = 100
	// maxResolved bounds the machines whose names the NameNode's machine proves.
	maxResolved = 2000
	// maxJMX bounds a daemon's answer, in bytes.
	maxJMX = 64 << 10

	checkResolver = "see /etc/hosts, /etc/nsswitch.conf and /etc/resolv.conf of this machine"
)

// javaName proves the result of InetAddress.getLocalHost().getCanonicalHostName(), by making the same calls to the C library. A
// running DataNode is asked as well, because it keeps the name that it found at its start.
func javaName(ctx context.Context, p *prove.Round, h *installation) prove.Verdict {
	m := p.State.Machine
	expected := "Java calls this machine " + m.GetFqdn()
	kernelName, err := p.Host.ReadFile("/proc/sys/kernel/hostname")
	if err != nil {
		return prove.Unprovable(expected, prove.FirstLine(err.Error()), "see whether /proc is mounted")
	}
	hostName := strings.TrimSpace(string(kernelName))
	local, err := getent(ctx, p, "ahosts", []string{hostName})
	if err != nil {
		return prove.Unprovable(expected, prove.FirstLine(err.Error()), checkResolver)
	}
	if _, ok := local[m.GetAddress()]; !ok {
		return prove.Failed(expected, fmt.Sprintf(`%s does not resolve to %s: daemons fail with "java.net.UnknownHostException" or bind to another address`,
			hostName, m.GetAddress()), checkResolver)
	}
	names, err := canonicalNames(ctx, p, []string{m.GetAddress()})
	if err != nil {
		return prove.Unprovable(expected, prove.FirstLine(err.Error()), checkResolver)
	}
	if name := names[m.GetAddress()]; !strings.EqualFold(name, m.GetFqdn()) {
		return prove.Failed(expected, "getCanonicalHostName returns "+name, checkResolver)
	}
	if name := dataNodeName(ctx, p, m.GetAddress(), h); name != "" && !strings.EqualFold(name, h.site.get("dfs.datanode.hostname", m.GetFqdn())) {
		return prove.Failed(expected, "the DataNode has registered as "+name, "restart the DataNode")
	}
	return prove.Proven(expected, expected)
}

// dataNodeName asks the local DataNode for its name. It returns "" if there is none that answers plain HTTP.
func dataNodeName(ctx context.Context, p *prove.Round, address string, h *installation) string {
	if h.pids[dataNode] == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, prove.Timeout)
	defer cancel()
	conn, err := p.Dial(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(h.site.port(dataNodeWeb)))))
	if err != nil {
		return ""
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	if _, err := io.WriteString(conn, "GET /jmx?get=Hadoop:service=DataNode,name=DataNodeInfo::DatanodeHostname HTTP/1.0\r\nHost: localhost\r\n\r\n"); err != nil {
		return ""
	}
	answer, err := io.ReadAll(io.LimitReader(conn, maxJMX))
	if err != nil {
		return ""
	}
	return prove.Between(string(answer), `"DatanodeHostname" : "`, `"`)
}

// nameNodeView repeats, on the NameNode's machine, the lookup with which DatanodeManager.registerDatanode admits a DataNode. It covers
// the machines of all pools that this one refers to.
func nameNodeView(ctx context.Context, p *prove.Round, h *installation) prove.Verdict {
	const expected = "the NameNode resolves each machine's address to its name and back"
	if h.pids[nameNode] == 0 {
		return prove.Proven(expected, "no NameNode runs here")
	}
	var wrong []string
	members := allMembers(p.State)
	for batch := range slices.Chunk(members[:min(len(members), maxResolved)], getentBatch) {
		var addresses []string
		for _, m := range batch {
			addresses = append(addresses, m.Address)
		}
		names, err := canonicalNames(ctx, p, addresses)
		if err != nil {
			return prove.Unprovable(expected, prove.FirstLine(err.Error()), checkResolver)
		}
		for _, m := range batch {
			if name := names[m.Address]; name == m.Address {
				wrong = append(wrong, fmt.Sprintf(`%s has no reverse name that resolves back, so its next start fails with `+
					`"Datanode denied communication with namenode because hostname cannot be resolved (ip=%s, hostname=%[2]s)"`, m.Name, m.Address))
			} else if !strings.EqualFold(name, m.Fqdn) {
				wrong = append(wrong, fmt.Sprintf("the NameNode knows %s as %s", m.Name, name))
			}
		}
	}
	return prove.Mismatch(expected, wrong, checkResolver)
}

// allMembers returns the machines that have an address and are not being removed.
func allMembers(s *desired.State) (all []*agentv1.Member) {
	for _, pool := range slices.Sorted(maps.Keys(s.Members)) {
		all = append(all, s.Members[pool]...)
	}
	return slices.DeleteFunc(all, func(m *agentv1.Member) bool { return m.Address == "" || m.Leaving })
}

// canonicalNames maps addresses to names as Java does: to the reverse name if that resolves to the address, else to the address itself.
func canonicalNames(ctx context.Context, p *prove.Round, addresses []string) (map[string]string, error) {
	names, err := getent(ctx, p, "hosts", addresses)
	if err != nil {
		return nil, err
	}
	confirmed, err := getent(ctx, p, "ahosts", slices.Sorted(maps.Values(names)))
	for _, address := range addresses {
		if confirmed[address] == "" || names[address] == "" {
			names[address] = address
		}
	}
	return names, err
}

// getent looks keys up through the C library, and maps each address in the output to the word after it.
func getent(ctx context.Context, p *prove.Round, database string, keys []string) (map[string]string, error) {
	found := map[string]string{}
	if len(keys) == 0 {
		return found, nil
	}
	r, err := p.Host.Commands.Run(ctx, host.Command{Path: "getent", Args: append([]string{database, "--"}, keys...)})
	for line := range strings.Lines(string(r.Stdout)) {
		if fields := strings.Fields(line); len(fields) > 1 {
			found[fields[0]] = cmp.Or(found[fields[0]], fields[1])
		}
	}
	return found, err
}

// portsReachable proves that no firewall separates this machine from the masters, or from the daemons of its peers.
func portsReachable(ctx context.Context, p *prove.Round, h *installation) prove.Verdict {
	type probe struct {
		hadoopPort
		to *agentv1.Member
	}
	var probes []probe
	members := allMembers(p.State)
	for _, port := range hadoopPorts {
		if !port.needed || h.site.port(port) == 0 {
			continue
		}
		master := h.site.master(port.daemon)
		// If the daemon's master is a known machine, probe that machine. Otherwise, if the daemon runs here, probe its port on the
		// peers.
		if i := slices.IndexFunc(members, func(m *agentv1.Member) bool { return strings.EqualFold(m.Fqdn, master) }); i >= 0 {
			probes = append(probes, probe{port, members[i]})
		} else if h.pids[port.daemon] != 0 {
			for _, peer := range prove.Sample(p.State) {
				probes = append(probes, probe{port, peer})
			}
		}
	}
	wrong := make([]string, len(probes))
	prove.InParallel(len(probes), func(i int) {
		if q, port := probes[i], h.site.port(probes[i].hadoopPort); filtered(ctx, p, q.to.Address, port) {
			wrong[i] = fmt.Sprintf(`%s:%d (%s) is filtered: calls fail with "ConnectTimeoutException"`, q.to.Name, port, q.property)
		}
	})
	return prove.Mismatch("Hadoop's ports are reachable from here", slices.DeleteFunc(wrong, func(w string) bool { return w == "" }),
		"allow the port in that pool's firewall; see `provisionr reach POOL --from "+p.State.Machine.GetPool()+"`")
}

// filtered reports whether a port stays silent while its machine answers. A machine or daemon that is down is not this machine's fault.
func filtered(ctx context.Context, p *prove.Round, address string, port uint32) bool {
	for range 3 {
		if reply, _ := p.Connect(ctx, address, port, 0); reply != prove.Silent {
			return false
		}
		if reply, _ := p.Connect(ctx, address, prove.ConfirmPort, 0); reply != prove.Connected {
			return false
		}
	}
	return true
}

// portsClosed proves that no rule opens a daemon's port to every address. The firewall and peer.firewall proofs show that the rules are in
// force.
func portsClosed(_ context.Context, p *prove.Round, h *installation) prove.Verdict {
	const expected = "Hadoop's ports are closed to the world"
	const remedy = "allow them only from the cluster's pools and your own ranges: without Kerberos, anyone who reaches them can run code"
	if !p.State.Pool.GetFirewall().GetEnabled() {
		return prove.Unprovable(expected, "the pool's firewall is disabled", remedy)
	}
	var wrong []string
	for _, rule := range p.State.Pool.GetFirewall().GetRules() {
		if rule.Drop || !slices.ContainsFunc(rule.Cidrs, func(c string) bool { return strings.HasSuffix(c, "/0") }) {
			continue
		}
		for _, of := range hadoopPorts {
			port := h.site.port(of)
			if h.pids[of.daemon] != 0 && prove.Covers(rule, port) {
				wrong = append(wrong, fmt.Sprintf("rule %s opens port %d of the %s to any address", rule.Name, port, of.daemon))
			}
		}
	}
	return prove.Mismatch(expected, wrong, remedy)
}
