package state

import (
	"cmp"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Endpoints returns the API and agent endpoints (host:port) of every server, in member order, as machines in the named network reach
// them. A server may have a different host in each network; network "" selects the default hosts. Addresses without a port are omitted.
func (s *Snapshot) Endpoints(network string) (api, agents []string) {
	appendEndpoint := func(list []string, address, host string) []string {
		defaultHost, port, err := net.SplitHostPort(address)
		if err != nil {
			return list
		}
		return append(list, net.JoinHostPort(cmp.Or(host, defaultHost), port))
	}
	for m := range s.Members() {
		host := m.GetNetworkHosts()[network]
		api, agents = appendEndpoint(api, m.GetApiAddress(), host), appendEndpoint(agents, m.GetAgentAddress(), host)
	}
	return api, agents
}

// CheckServersReachable returns an error if a remote machine could never join, because all API endpoints or all agent endpoints in its boot settings
// (the seed) are local addresses. Any host name except localhost is assumed to be reachable.
func CheckServersReachable(network string, seed *provisionrv1.Seed) *errs.Error {
	for _, endpoints := range [][]string{seed.GetApiEndpoints(), seed.GetAgentEndpoints()} {
		if slices.ContainsFunc(endpoints, remotelyReachable) {
			continue
		}
		return errs.New(errs.Invalid, "machines of network %s could never join: the servers would be %s to them, which is the machine itself",
			network, cmp.Or(strings.Join(endpoints, ", "), "nobody")).
			WithHint("start the servers with --network-host %s=ADDRESS, or with an --advertise that machines reach", network)
	}
	return nil
}

// remotelyReachable reports whether host:port may be reached from another host.
func remotelyReachable(endpoint string) bool {
	host, _, err := net.SplitHostPort(endpoint)
	if err != nil {
		return false
	}
	if a, err := netip.ParseAddr(host); err == nil {
		return !a.IsLoopback() && !a.IsUnspecified() && !a.IsLinkLocalUnicast()
	}
	host = strings.TrimSuffix(strings.ToLower(host), ".")
	return host != "" && host != "localhost" && !strings.HasSuffix(host, ".localhost")
}
