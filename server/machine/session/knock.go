package session

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
)

// Knock probes TCP ports of a machine from this server and from some of the machine's peers. The leader uses it to find out whether a
// machine whose agent has disconnected is still serving. It returns the ports that accepted a connection, the ports that refused one,
// and whether any peer took part.
func (h *Hub) Knock(ctx context.Context, machineID string, ports []uint32) (open, refused []uint32, byPeer bool) {
	snapshot := h.cfg.State.Read()
	m := snapshot.Machine(machineID)
	address := dnszone.FirstAddress(snapshot, m)
	// A simulated machine's address is made up, and may be somebody else's.
	if address == "" || snapshot.Provider(m.GetSpec().GetProvider()).GetSpec().GetSim() != nil {
		return nil, nil, false
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	var mu sync.Mutex
	recordResult := func(port uint32, connected, wasRefused, peer bool) {
		mu.Lock()
		defer mu.Unlock()
		byPeer = byPeer || peer
		if connected {
			open = append(open, port)
		} else if wasRefused {
			refused = append(refused, port)
		}
	}
	var all sync.WaitGroup
	for _, port := range ports {
		all.Go(func() {
			err := h.connect(ctx, address, port)
			recordResult(port, err == nil, errors.Is(err, syscall.ECONNREFUSED), false)
		})
	}
	ask := &agentv1.Ask{Kind: &agentv1.Ask_Probe{Probe: &agentv1.Probe{Address: address, Ports: ports, ConnectOnly: true}}}
	for _, peer := range peersOf(snapshot, m, h.cfg.Peers().IsConnected) {
		all.Go(func() {
			answer, _ := h.cfg.Peers().Ask(ctx, peer.GetMetadata().GetName(), ask) // A peer that does not answer takes no part.
			for _, r := range answer.GetReached().GetReached() {
				recordResult(r.GetPort(), r.GetAddress() != "", r.GetRefused(), true)
			}
		})
	}
	all.Wait()
	// A port is open if any observer could connect, because a firewall on the path may refuse the others.
	return open, slices.DeleteFunc(refused, func(port uint32) bool { return slices.Contains(open, port) }), byPeer
}

// connect opens and closes a connection to a port.
func (h *Hub) connect(ctx context.Context, address string, port uint32) error {
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	conn, err := h.dialUnnoticed(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(port))))
	if err != nil {
		return err
	}
	_ = conn.Close() // Nothing was written.
	return nil
}
