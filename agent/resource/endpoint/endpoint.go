// Package endpoint verifies that the ports that a pool publishes are open at the address that the machine's DNS names point to. It
// changes nothing.
//
// A proof fails only if a TCP port is open solely on other addresses, such as loopback. A port on which nothing listens may be served
// only by a leader, or open later, so the proof merely reports it as closed. The servers know whether it was open before a change.
package endpoint

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/prove"
	"github.com/provisionr/provisionr/agent/resource/internal/sockets"
	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// maxListeners bounds the description of who listens where, in bytes.
const maxListeners = 200

// resolvers are the sockets of systemd-resolved and of the agent's stub. They say nothing about a pool's own DNS server.
var resolvers = []string{"127.0.0.53:53", "127.0.0.54:53", "127.0.0.62:53"}

// Prover proves published ports. It is safe for concurrent use.
type Prover struct {
	host *host.Host
	dial func(ctx context.Context, network, address string) (net.Conn, error)

	mu sync.Mutex
	// dualStack has the sockets on [::] that have accepted a connection to the machine's address, which /proc cannot tell. Each is tried
	// only once, because some services log or block clients that connect and send nothing.
	dualStack map[sockets.Socket]bool
}

// New returns a Prover.
func New(h *host.Host) *Prover {
	return &Prover{host: h, dial: (&net.Dialer{Timeout: prove.ProbeTimeout}).DialContext, dualStack: map[sockets.Socket]bool{}}
}

// Prove returns a proof for each published port.
func (p *Prover) Prove(ctx context.Context, s *desired.State) (proofs []*agentv1.Proof) {
	address, err := netip.ParseAddr(s.Machine.GetAddress())
	if err != nil {
		return nil // A machine without an address is not in DNS.
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	all, _ := sockets.Listening(p.host) // Without the list, a connection still tells whether a TCP port is open.
	maps.DeleteFunc(p.dualStack, func(known sockets.Socket, _ bool) bool { return !slices.Contains(all, known) })
	for _, port := range s.Pool.GetPublishedPorts() {
		proof := p.provePort(ctx, port.GetProtocol(), netip.AddrPortFrom(address, uint16(port.GetPort())), all)
		proof.Assumption, proof.Machine = port.GetAssumption(), s.Machine.GetMachineId()
		if f := proof.Failure; f != nil {
			f.Subject, f.Command = fmt.Sprint("port ", port.GetPort()), "provisionr exec "+s.Machine.GetName()+" -- ss -ltnp"
		}
		proofs = append(proofs, proof)
	}
	return proofs
}

func (p *Prover) provePort(ctx context.Context, protocol string, published netip.AddrPort, all []sockets.Socket) *agentv1.Proof {
	onPort := slices.DeleteFunc(slices.Clone(all), func(s sockets.Socket) bool {
		return s.Protocol != protocol || s.Port() != published.Port() || slices.Contains(resolvers, s.String())
	})
	expected := fmt.Sprintf("%s port %d is open at %s", protocol, published.Port(), published.Addr())
	err := p.reach(ctx, protocol, published, onPort)
	open := err == nil
	proof := &agentv1.Proof{State: agentv1.ProofState_PROOF_STATE_PROVEN, Expected: expected, Found: expected, Holds: &open}
	if open {
		return proof
	}
	if len(onPort) == 0 {
		proof.Found = fmt.Sprintf("nothing listens on %s port %d", protocol, published.Port())
		proof.Remedy = "if this machine should serve it now, make the service's port and the one in spec.endpoints agree"
		return proof
	}
	// Something listens on the port. Only a refusal shows that it listens on the wrong address.
	if !errors.Is(err, syscall.ECONNREFUSED) {
		proof.Found, proof.Remedy = published.String()+" does not answer", "see whether the service is overloaded"
		return proof
	}
	everywhere := netip.IPv4Unspecified()
	if published.Addr().Is6() {
		everywhere = netip.IPv6Unspecified()
	}
	proof.Found = fmt.Sprintf("clients are sent to %s, but that port is open only on %s", published, p.describe(onPort))
	proof.Remedy = fmt.Sprintf("make the service listen on %s, or correct spec.endpoints", netip.AddrPortFrom(everywhere, published.Port()))
	if protocol == "tcp" { // A UDP port may be forwarded to that socket, and no connection can show it.
		proof.State = agentv1.ProofState_PROOF_STATE_FAILED
		proof.Failure = &agentv1.Failure{Kind: agentv1.FailureKind_FAILURE_KIND_ENDPOINT, Cause: proof.Found, Next: proof.Remedy}
	}
	return proof
}

// reach returns nil if a port is open. It connects only if the list of sockets is inconclusive: a port without a matching socket may be
// forwarded, for example to a container.
func (p *Prover) reach(ctx context.Context, protocol string, published netip.AddrPort, onPort []sockets.Socket) error {
	for _, s := range onPort {
		bound := s.Addr().Unmap()
		sameFamily := bound.Is4() == published.Addr().Is4()
		dualStack := p.dualStack[s] || (protocol == "udp" && bound.Is6())
		wildcard := bound.IsUnspecified() && (sameFamily || dualStack)
		if bound == published.Addr() || wildcard {
			return nil
		}
	}
	if protocol != "tcp" {
		return syscall.ECONNREFUSED
	}
	conn, err := p.dial(ctx, "tcp", published.String())
	if err != nil {
		return err
	}
	_ = conn.Close()
	// The connection may have reached a socket that was opened after the list was read.
	now, _ := sockets.Listening(p.host)
	for _, s := range now {
		if s.Protocol == protocol && s.Port() == published.Port() && !slices.Contains(onPort, s) {
			return nil
		}
	}
	// The connection succeeded, so a socket on [::] is taken to accept IPv4 too, and is not tried again.
	for _, s := range onPort {
		p.dualStack[s] = s.Addr() == netip.IPv6Unspecified()
	}
	return nil
}

// describe lists sockets with their programs, for example "[::]:80 for IPv6 (nginx)".
func (p *Prover) describe(onPort []sockets.Socket) string {
	owners := sockets.Owners(p.host, onPort)
	var list []string
	for _, s := range onPort {
		entry := netip.AddrPortFrom(s.Addr().Unmap(), s.Port()).String()
		if s.Addr() == netip.IPv6Unspecified() {
			entry += " for IPv6"
		}
		if program := owners[s].Program; program != "" {
			entry += " (" + strings.ToValidUTF8(program, "") + ")"
		}
		list = append(list, entry)
	}
	slices.Sort(list)
	return text.Clip(strings.Join(slices.Compact(list), ", "), maxListeners)
}
