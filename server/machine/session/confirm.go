package session

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/firewall"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/network/dnszone"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// confirmPort is the port on which an agent sends its machine's ID to anyone who connects.
	confirmPort = port.Greeting
	// reachTimeout bounds one attempt to reach a port, greeting included.
	reachTimeout = 3 * time.Second
	// probeTimeout limits the wait for a peer's probe.
	probeTimeout = 2*reachTimeout + time.Second
	// maxPeers is how many peers probe a port that the server cannot reach.
	maxPeers = 3
	// maxGreeting bounds the greeting that is read, in bytes.
	maxGreeting = 255
	// maxConfirms bounds the confirmations in progress on this server.
	maxConfirms = 128
)

// Confirm lets an agent check that its machine can be reached from outside. It probes the requested ports from this server, and then
// from some peers if that fails. An unreachable port is not an error: the response lists each attempt.
func (h *Hub) Confirm(ctx context.Context, req *agentv1.ConfirmRequest) (*agentv1.ConfirmResponse, error) {
	m, err := h.authenticate(ctx, "confirm")
	if err != nil {
		return nil, err
	}
	ports := slices.Compact(slices.Sorted(slices.Values(req.GetPorts())))
	snapshot := h.cfg.State.Read()
	allowed := confirmablePorts(snapshot, m.GetSpec().GetPool())
	for _, port := range ports {
		if !slices.Contains(allowed, port) {
			return nil, errs.New(errs.Denied, "port %d cannot be confirmed: the allowed ports are %v", port, allowed)
		}
	}
	release, err := h.confirms.Take(m.GetMetadata().GetName())
	if err != nil {
		return nil, err
	}
	defer release()
	address := dnszone.FirstAddress(snapshot, m)
	if address == "" {
		return nil, errs.New(errs.Conflict, "the address of %s is not known", m.GetSpec().GetSlot())
	}
	resp := &agentv1.ConfirmResponse{Reached: h.probeFromServer(ctx, address, ports)}
	var missed []uint32
	for _, r := range resp.Reached {
		if !hasExpectedGreeting(r, m.GetMetadata().GetName()) {
			missed = append(missed, r.GetPort())
		}
	}
	if len(missed) > 0 {
		resp.Reached = append(resp.Reached, h.probeFromPeers(ctx, snapshot, m, &agentv1.Probe{Address: address, Ports: missed})...)
	}
	return resp, nil
}

// confirmablePorts returns the ports that a pool's machines may ask to have probed: the agent's port, and sshd's port in any stored
// generation.
func confirmablePorts(s *state.Snapshot, pool string) []uint32 {
	ports := []uint32{confirmPort, port.SSH, uint32(firewall.SSHPort(s.Pool(pool).GetSpec()))}
	for r := range s.Revisions(pool) {
		ports = append(ports, uint32(firewall.SSHPort(r.GetSpec())))
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}

// hasExpectedGreeting reports whether the expected service answered a probe.
func hasExpectedGreeting(r *agentv1.Reach, machineID string) bool {
	if r.GetPort() == confirmPort {
		return r.GetGreeting() == machineID
	}
	return strings.HasPrefix(r.GetGreeting(), "SSH-")
}

// probeFromServer probes all ports concurrently from this server.
func (h *Hub) probeFromServer(ctx context.Context, address string, ports []uint32) []*agentv1.Reach {
	reached := make([]*agentv1.Reach, len(ports))
	var all sync.WaitGroup
	for i, port := range ports {
		all.Go(func() {
			began := time.Now()
			reached[i] = h.reachPort(ctx, address, port)
			// If the attempt ended well after its timeout, this server was stalled and may have missed the answer, so retry.
			if reached[i].GetError() != "" && time.Since(began) > reachTimeout+heartbeatInterval {
				reached[i] = h.reachPort(ctx, address, port)
			}
		})
	}
	all.Wait()
	return reached
}

func (h *Hub) reachPort(ctx context.Context, address string, port uint32) *agentv1.Reach {
	r := &agentv1.Reach{Port: port, Observer: h.cfg.Member}
	ctx, cancel := context.WithTimeout(ctx, reachTimeout)
	defer cancel()
	conn, err := h.cfg.Dial(ctx, "tcp", net.JoinHostPort(address, strconv.Itoa(int(port))))
	if err != nil {
		r.Error = text.Head(err.Error(), maxText)
		return r
	}
	defer conn.Close()
	if host, _, err := net.SplitHostPort(conn.LocalAddr().String()); err == nil {
		r.Address = host
	}
	// Ending ctx ends the read.
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) })()
	if r.Greeting, err = readGreeting(conn); err != nil {
		r.Error = text.Head("no greeting: "+err.Error(), maxText)
	}
	return r
}

// readGreeting reads the first line, up to maxGreeting bytes.
func readGreeting(from io.Reader) (string, error) {
	line, err := bufio.NewReaderSize(io.LimitReader(from, maxGreeting), maxGreeting+1).ReadString('\n')
	line = text.Head(strings.TrimRight(line, "\r\n"), maxGreeting)
	if line != "" {
		return line, nil
	}
	return "", cmp.Or(err, errors.New("an empty line"))
}

// probeFromPeers asks the machine's peers to probe it concurrently, and returns their attempts.
func (h *Hub) probeFromPeers(ctx context.Context, snapshot *state.Snapshot, m *provisionrv1.Machine, probe *agentv1.Probe) []*agentv1.Reach {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	peers := peersOf(snapshot, m, h.cfg.Peers().IsConnected)
	attempts := make([][]*agentv1.Reach, len(peers))
	var all sync.WaitGroup
	for i, peer := range peers {
		all.Go(func() {
			answer, err := h.cfg.Peers().Ask(ctx, peer.GetMetadata().GetName(), &agentv1.Ask{Kind: &agentv1.Ask_Probe{Probe: probe}})
			if err != nil {
				for _, port := range probe.GetPorts() {
					attempts[i] = append(attempts[i], &agentv1.Reach{Port: port, Error: text.Head("the peer could not be asked: "+err.Error(), maxText)})
				}
			}
			for _, r := range answer.GetReached().GetReached() {
				if len(attempts[i]) < len(probe.GetPorts()) && slices.Contains(probe.GetPorts(), r.GetPort()) {
					attempts[i] = append(attempts[i], &agentv1.Reach{
						Port: r.GetPort(), Greeting: text.Head(r.GetGreeting(), maxGreeting), Error: text.Head(r.GetError(), maxText), Address: text.Head(r.GetAddress(), maxID),
					})
				}
			}
			for _, r := range attempts[i] {
				r.Observer, r.Address = peer.GetSpec().GetSlot(), cmp.Or(r.GetAddress(), dnszone.FirstAddress(snapshot, peer))
			}
		})
	}
	all.Wait()
	return slices.Concat(attempts...)
}

// peersOf selects connected machines to probe m: the next ones in its pool by index, then others in its network.
func peersOf(s *state.Snapshot, m *provisionrv1.Machine, connected func(machineID string) bool) []*provisionrv1.Machine {
	id, pool, network := m.GetMetadata().GetName(), m.GetSpec().GetPool(), m.GetSpec().GetNetwork()
	var next, before []*provisionrv1.Machine
	for other := range s.MachinesOf(pool) {
		group := &before
		if other.GetSpec().GetIndex() > m.GetSpec().GetIndex() {
			group = &next
		}
		if name := other.GetMetadata().GetName(); len(*group) < maxPeers && name != id && connected(name) {
			*group = append(*group, other)
		}
		if len(next) == maxPeers {
			break
		}
	}
	peers := append(next, before...)
	for other := range s.Machines() {
		if len(peers) >= maxPeers {
			break
		}
		if other.GetSpec().GetPool() != pool && other.GetSpec().GetNetwork() == network && connected(other.GetMetadata().GetName()) {
			peers = append(peers, other)
		}
	}
	return peers[:min(len(peers), maxPeers)]
}
