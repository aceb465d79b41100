package prove

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/net/icmp"
	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// vpnLink is the name of the VPN's interface.
const vpnLink = "pvn0"

// Link is a network interface as the kernel has it.
type Link struct {
	Name      string
	Up        bool
	MTU       int
	Addresses []netip.Prefix
}

// Has reports whether the interface has an address.
func (l Link) Has(a netip.Addr) bool {
	return slices.ContainsFunc(l.Addresses, func(p netip.Prefix) bool { return p.Addr() == a })
}

// links asks the kernel for the interfaces (rtnetlink(7), by package net).
func links() ([]Link, error) {
	all, err := net.Interfaces()
	if err != nil {
		return nil, err
	}
	var list []Link
	for _, i := range all {
		l := Link{Name: i.Name, Up: i.Flags&net.FlagUp != 0, MTU: i.MTU}
		addrs, err := i.Addrs()
		if err != nil {
			continue // it went away meanwhile
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				l.Addresses = append(l.Addresses, netip.PrefixFrom(p.Addr().Unmap(), p.Bits()))
			}
		}
		list = append(list, l)
	}
	return list, nil
}

// PrimaryLink is the interface that has the machine's address.
func (p *Prover) PrimaryLink(s *desired.State) (Link, bool) {
	address, err := netip.ParseAddr(s.Machine.GetAddress())
	all, err2 := p.Links()
	if err != nil || err2 != nil {
		return Link{}, false
	}
	at := slices.IndexFunc(all, func(l Link) bool { return l.Has(address) })
	if at < 0 {
		return Link{}, false
	}
	return all[at], true
}

// vpnPeer proves that a peer answers through the VPN, which implies a completed handshake.
func (p *Prover) vpnPeer(ctx context.Context, s *desired.State, peer *agentv1.Member) Verdict {
	// In a VPN that is too large for a full mesh, s.VPN omits the members behind a relay.
	text := peer.VpnAddress
	if at := slices.IndexFunc(s.VPN, func(n *agentv1.VpnNode) bool { return n.MachineId == peer.MachineId }); at >= 0 {
		text = s.VPN[at].Address
	}
	address, err := netip.ParseAddr(text)
	if err != nil || s.Machine.GetVpn().GetAddress() == "" {
		return Unprovable("an address in the VPN", "none is known yet", "wait until the servers have the machines' public keys")
	}
	expected := fmt.Sprintf("%s answers a ping through the VPN", address)
	switch err := p.Ping(ctx, address, 0); {
	case err == nil:
		return Proven(expected, expected+p.mtuWarning(ctx, address))
	case errors.Is(err, os.ErrPermission):
		return Unprovable(expected, "the agent may not send a ping", "grant the agent CAP_NET_RAW")
	// The peer may still be booting, so its silence is not a failure.
	case !p.mustAnswer(peer):
		return Unprovable(expected, "no answer yet", "wait until the machine is up")
	}
	return Failed(expected, "no answer", "see wg show "+vpnLink+" on both: UDP port "+strconv.Itoa(int(s.Machine.GetVpn().GetPort()))+" must be open between them, and their clocks right")
}

// mtuWarning returns a warning if pings as large as the VPN's MTU get lost, or "". That does not fail the proof, because many pools
// work on such a network.
func (p *Prover) mtuWarning(ctx context.Context, address netip.Addr) string {
	all, _ := p.Links() // The "vpn" proof reports this error.
	at := slices.IndexFunc(all, func(l Link) bool { return l.Name == vpnLink })
	if at < 0 || p.Ping(ctx, address, all[at].MTU) == nil || ctx.Err() != nil {
		return ""
	}
	return fmt.Sprintf(", but none of %d bytes, so large transfers may hang: lower the Vpn's mtu", all[at].MTU)
}

const (
	// Several pings are sent, because the first may only start the handshake.
	pingTries = 3
	pingEvery = 500 * time.Millisecond
)

// ping sends echo requests (RFC 792, RFC 4443 section 4.1) until one is answered. It needs CAP_NET_RAW. size is that of the
// IP packets, or 0 for small ones.
func ping(ctx context.Context, address netip.Addr, size int) error {
	const echoHeader = 8
	data := make([]byte, max(echoHeader, size-echoHeader-ipv4.HeaderLen))
	network, request, reply := "ip4:icmp", icmp.Type(ipv4.ICMPTypeEcho), byte(ipv4.ICMPTypeEchoReply)
	if address.Is6() {
		network, request, reply = "ip6:ipv6-icmp", ipv6.ICMPTypeEchoRequest, byte(ipv6.ICMPTypeEchoReply)
		data = data[:max(echoHeader, size-echoHeader-ipv6.HeaderLen)]
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, network, address.String())
	if err != nil {
		return fmt.Errorf("cannot ping: %w", err)
	}
	defer func() { _ = conn.Close() }()
	raw, ok := conn.(net.PacketConn)
	if !ok {
		return fmt.Errorf("cannot ping: a connection of type %T", conn)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	id := uint16(time.Now().UnixNano()) // distinguishes concurrent pings
	last := errors.New("no answer")
	for try := range pingTries {
		echo, err := (&icmp.Message{Type: request, Body: &icmp.Echo{ID: int(id), Seq: try, Data: data}}).Marshal(nil)
		if err != nil {
			return err
		}
		if _, err := conn.Write(echo); err != nil {
			last = err // for example ENOKEY, until the handshake is done
		}
		if err := conn.SetReadDeadline(time.Now().Add(pingEvery)); err != nil {
			return err
		}
		for buffer := make([]byte, 128); ; {
			n, _, err := raw.ReadFrom(buffer) // Read leaves the IPv4 header in
			if errors.Is(err, os.ErrDeadlineExceeded) {
				break
			}
			if err != nil {
				if last = err; ctx.Err() != nil {
					return ctx.Err()
				}
				times.Sleep(ctx, pingEvery)
				break
			}
			// Accept only an echo reply with this ping's ID.
			if n >= 8 && buffer[0] == reply && binary.BigEndian.Uint16(buffer[4:]) == id {
				return nil
			}
		}
	}
	return last
}
