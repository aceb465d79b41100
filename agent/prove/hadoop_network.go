package prove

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
func (p *Prover) javaName(ctx context.Context, s *desired.State, h *installation) verdict {
	m := s.Machine
	expected := "Java calls this machine " + m.GetFqdn()
	kernelName, err := p.host.ReadFile("/proc/sys/kernel/hostname")
	if err != nil {
		return unprovable(expected, firstLine(err.Error()), "see whether /proc is mounted")
	}
	hostName := strings.TrimSpace(string(kernelName))
	local, err := p.getent(ctx, "ahosts", []string{hostName})
	if err != nil {
		return unprovable(expected, firstLine(err.Error()), checkResolver)
	}
	if _, ok := local[m.GetAddress()]; !ok {
		return failed(expected, fmt.Sprintf(`%s does not resolve to %s: daemons fail with "java.net.UnknownHostException" or bind to another address`,
			hostName, m.GetAddress()), checkResolver)
	}
	names, err := p.canonicalNames(ctx, []string{m.GetAddress()})
	if err != nil {
		return unprovable(expected, firstLine(err.Error()), checkResolver)
	}
	if name := names[m.GetAddress()]; !strings.EqualFold(name, m.GetFqdn()) {
		return failed(expected, "getCanonicalHostName returns "+name, checkResolver)
	}
	if name := p.dataNodeName(ctx, m.GetAddress(), h); name != "" && !strings.EqualFold(name, h.site.get("dfs.datanode.hostname", m.GetFqdn())) {
		return failed(expected, "the DataNode has registered as "+name, "restart the DataNode")
	}
	return proven(expected, expected)
}

// dataNodeName asks the local DataNode for its name. It returns "" if there is none that answers plain HTTP.
func (p *Prover) dataNodeName(ctx context.Context, address string, h *installation) string {
	if h.pids[dataNode] == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	conn, err := p.dial(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(h.site.port(dataNodeWeb)))))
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
	return between(string(answer), `"DatanodeHostname" : "`, `"`)
}

// nameNodeView repeats, on the NameNode's machine, the lookup with which DatanodeManager.registerDatanode admits a DataNode. It covers
// the machines of all pools that this one refers to.
func (p *Prover) nameNodeView(ctx context.Context, s *desired.State, h *installation) verdict {
	const expected = "the NameNode resolves each machine's address to its name and back"
	if h.pids[nameNode] == 0 {
		return proven(expected, "no NameNode runs here")
	}
	var wrong []string
	members := allMembers(s)
	for batch := range slices.Chunk(members[:min(len(members), maxResolved)], getentBatch) {
		var addresses []string
		for _, m := range batch {
			addresses = append(addresses, m.Address)
		}
		names, err := p.canonicalNames(ctx, addresses)
		if err != nil {
			return unprovable(expected, firstLine(err.Error()), checkResolver)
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
	return mismatch(expected, wrong, checkResolver)
}

// allMembers returns the machines that have an address and are not being removed.
func allMembers(s *desired.State) (all []*agentv1.Member) {
	for _, pool := range slices.Sorted(maps.Keys(s.Members)) {
		all = append(all, s.Members[pool]...)
	}
	return slices.DeleteFunc(all, func(m *agentv1.Member) bool { return m.Address == "" || m.Leaving })
}

// canonicalNames maps addresses to names as Java does: to the reverse name if that resolves to the address, else to the address itself.
func (p *Prover) canonicalNames(ctx context.Context, addresses []string) (map[string]string, error) {
	names, err := p.getent(ctx, "hosts", addresses)
	if err != nil {
		return nil, err
	}
	confirmed, err := p.getent(ctx, "ahosts", slices.Sorted(maps.Values(names)))
	for _, address := range addresses {
		if confirmed[address] == "" || names[address] == "" {
			names[address] = address
		}
	}
	return names, err
}

// getent looks keys up through the C library, and maps each address in the output to the word after it.
func (p *Prover) getent(ctx context.Context, database string, keys []string) (map[string]string, error) {
	found := map[string]string{}
	if len(keys) == 0 {
		return found, nil
	}
	r, err := p.host.Commands.Run(ctx, host.Command{Path: "getent", Args: append([]string{database, "--"}, keys...)})
	for line := range strings.Lines(string(r.Stdout)) {
		if fields := strings.Fields(line); len(fields) > 1 {
			found[fields[0]] = cmp.Or(found[fields[0]], fields[1])
		}
	}
	return found, err
}

// portsReachable proves that no firewall separates this machine from the masters, or from the daemons of its peers.
func (p *Prover) portsReachable(ctx context.Context, s *desired.State, h *installation) verdict {
	type probe struct {
		hadoopPort
		to *agentv1.Member
	}
	var probes []probe
	members := allMembers(s)
	for _, port := range hadoopPorts {
		if !port.needed || h.site.port(port) == 0 {
			continue
		}
		master := h.site.master(port.daemon)
		if i := slices.IndexFunc(members, func(m *agentv1.Member) bool { return strings.EqualFold(m.Fqdn, master) }); i >= 0 {
			probes = append(probes, probe{port, members[i]})
		} else if h.pids[port.daemon] != 0 {
			for _, peer := range Sample(s) {
				probes = append(probes, probe{port, peer})
			}
		}
	}
	wrong := make([]string, len(probes))
	inParallel(len(probes), func(i int) {
		if q, port := probes[i], h.site.port(probes[i].hadoopPort); p.filtered(ctx, q.to.Address, port) {
			wrong[i] = fmt.Sprintf(`%s:%d (%s) is filtered: calls fail with "ConnectTimeoutException"`, q.to.Name, port, q.property)
		}
	})
	return mismatch("Hadoop's ports are reachable from here", slices.DeleteFunc(wrong, func(w string) bool { return w == "" }),
		"allow the port in that pool's firewall; see `provisionr reach POOL --from "+s.Machine.GetPool()+"`")
}

// filtered reports whether a port stays silent while its machine answers. A machine or daemon that is down is not this machine's fault.
func (p *Prover) filtered(ctx context.Context, address string, port uint32) bool {
	for range 3 {
		if r, _ := p.connect(ctx, address, port, 0); r != silent {
			return false
		}
		if r, _ := p.connect(ctx, address, ConfirmPort, 0); r != connected {
			return false
		}
	}
	return true
}

// portsClosed proves that no rule opens a daemon's port to every address. The firewall and peer.firewall proofs show that the rules are in
// force.
func portsClosed(_ context.Context, s *desired.State, h *installation) verdict {
	const expected = "Hadoop's ports are closed to the world"
	const remedy = "allow them only from the cluster's pools and your own ranges: without Kerberos, anyone who reaches them can run code"
	if !s.Pool.GetFirewall().GetEnabled() {
		return unprovable(expected, "the pool's firewall is disabled", remedy)
	}
	var wrong []string
	for _, rule := range s.Pool.GetFirewall().GetRules() {
		if rule.Drop || rule.Protocol == "udp" || !slices.ContainsFunc(rule.Cidrs, func(c string) bool { return strings.HasSuffix(c, "/0") }) {
			continue
		}
		for _, of := range hadoopPorts {
			port := h.site.port(of)
			if h.pids[of.daemon] != 0 && covers(rule, port) {
				wrong = append(wrong, fmt.Sprintf("rule %s opens port %d of the %s to any address", rule.Name, port, of.daemon))
			}
		}
	}
	return mismatch(expected, wrong, remedy)
}
