package state

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const endpointPrefix = "endpoint."

// PortsAssumption is the name of the proof that clients get through to a machine's ports.
const PortsAssumption = "peer.ports"

// IsEndpoint reports whether the name of an assumption (a fact that agents verify on each machine) is that of an endpoint, a port that
// the pool publishes in spec.endpoints.
func IsEndpoint(assumption string) bool { return strings.HasPrefix(assumption, endpointPrefix) }

// EndpointAssumption returns the name under which agents report their check of a pool's endpoint, such as "endpoint.53.udp". The name
// includes the port, so that an old result is not reused after the port changes.
func EndpointAssumption(e *provisionrv1.PoolEndpoint) string {
	name := fmt.Sprint(endpointPrefix, e.GetPort())
	if e.GetProtocol() == "udp" {
		name += ".udp"
	}
	return name
}

// Publishes reports whether a pool has an endpoint whose [EndpointAssumption] is the given name.
func Publishes(spec *provisionrv1.PoolSpec, assumption string) bool {
	return slices.ContainsFunc(spec.GetEndpoints(), func(e *provisionrv1.PoolEndpoint) bool { return EndpointAssumption(e) == assumption })
}

// PublishedPorts converts a pool's endpoints to the form sent to agents.
func PublishedPorts(spec *provisionrv1.PoolSpec) (ports []*agentv1.PublishedPort) {
	for _, e := range spec.GetEndpoints() {
		name := EndpointAssumption(e)
		if !slices.ContainsFunc(ports, func(p *agentv1.PublishedPort) bool { return p.Assumption == name }) {
			ports = append(ports, &agentv1.PublishedPort{Assumption: name, Protocol: cmp.Or(e.GetProtocol(), "tcp"), Port: e.GetPort()})
		}
	}
	return ports
}
