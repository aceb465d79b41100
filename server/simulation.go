package server

import (
	"context"
	"net"
	"time"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/server/cluster/consensus"
)

// Simulation replaces what a member needs from outside its process, so that a whole cluster can run in virtual time: see
// e2e/simulation. The zero value replaces nothing.
type Simulation struct {
	// Listen and Dial replace TCP between servers, agents and clients.
	Listen func(network, address string) (net.Listener, error)
	Dial   func(ctx context.Context, network, address string) (net.Conn, error)
	// Zones receives each version of the zones in place of the DNS port.
	Zones func(*zone.Set)
	// Raft adjusts the configuration of consensus.
	Raft func(*consensus.Config)
	// FleetInterval is how often members ask each other for their agents.
	FleetInterval time.Duration
	// AuditPlans is called whenever an incremental result of the planner differs from a full recomputation.
	AuditPlans func(difference string)
}

func (s *Simulation) setDefaults() {
	if s.Listen == nil {
		s.Listen = net.Listen
	}
	if s.Raft == nil {
		s.Raft = func(*consensus.Config) {}
	}
}
