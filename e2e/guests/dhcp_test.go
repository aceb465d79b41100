//go:build machine

package guests

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"syscall"
	"time"
)

// These are the offsets in a message (RFC 2131, section 2) and the types of message (RFC 2132, section 9.6).
const (
	dhcpClientAddress, dhcpYourAddress, dhcpOptions        = 12, 16, 240
	dhcpDiscover, dhcpOffer, dhcpRequest, dhcpAck, dhcpNak = 1, 2, 3, 5, 6
)

// These options are from RFC 2132, except for the routes of RFC 3442.
const (
	optionPad       = 0
	optionNetmask   = 1
	optionRouter    = 3
	optionDNS       = 6
	optionHostname  = 12
	optionDomain    = 15
	optionMTU       = 26
	optionNTP       = 42
	optionRequested = 50
	optionDuration  = 51
	optionType      = 53
	optionServer    = 54
	optionRoutes    = 121
	optionEnd       = 255
)

var errNoLease = errors.New("the guest has no address from DHCP")

// renewLease makes the guest renew its leases, and waits until DHCP has extended one.
func (g *guest) renewLease() error {
	g.mu.Lock()
	links := g.links
	g.mu.Unlock()
	command := ""
	for n, l := range links {
		if l.Lease != nil {
			command = cmp.Or(command, "networkctl renew") + fmt.Sprint(" eth", n)
			l.renewals.Store(0)
		}
	}
	if command == "" {
		return errNoLease
	}
	command = cmp.Or(g.cloud.profile.RenewLease, command)
	if _, err := g.shell(command); err != nil {
		return err
	}
	renewed := func(l *link) bool { return l.renewals.Load() > 0 }
	if !pollUntil(2*time.Minute, func() bool { return slices.ContainsFunc(links, renewed) }) {
		return fmt.Errorf("the guest has renewed no lease after %q", command)
	}
	return nil
}

func (l *link) listenForDHCP() (err error) {
	config := net.ListenConfig{Control: func(_, _ string, conn syscall.RawConn) error {
		var bindErr error
		err := conn.Control(func(fd uintptr) { bindErr = syscall.BindToDevice(int(fd), l.name) })
		return errors.Join(err, bindErr)
	}}
	l.dhcp, err = config.ListenPacket(context.Background(), "udp4", ":67")
	return err
}

// serveDHCP is a minimal DHCP server that leases the link's one address to the guest. It runs until the link is closed.
func (l *link) serveDHCP(g *guest) {
	buffer := make([]byte, 1500)
	for {
		n, _, err := l.dhcp.ReadFrom(buffer)
		if err != nil {
			return
		}
		if n < dhcpOptions {
			continue
		}
		request, options := buffer[:n], parseDHCPOptions(buffer[dhcpOptions:n])
		to, wanted := net.IPv4bcast, net.IP(options[optionRequested])
		if current := net.IP(request[dhcpClientAddress:][:4]); !current.IsUnspecified() {
			to, wanted = current, current
		}
		var kind byte
		switch {
		case slices.Equal(options[optionType], []byte{dhcpDiscover}):
			kind = dhcpOffer
		case !slices.Equal(options[optionType], []byte{dhcpRequest}):
			continue
		case !wanted.Equal(l.Address.Addr().AsSlice()):
			kind, to = dhcpNak, net.IPv4bcast
		case options[optionServer] == nil: // Only a client that accepts an offer names the server.
			kind = dhcpAck
			l.renewals.Add(1)
			g.record("DHCP: %s is renewed", wanted)
		default:
			kind = dhcpAck
			g.record("DHCP: %s is leased", wanted)
		}
		_, _ = l.dhcp.WriteTo(l.dhcpReply(request, kind), &net.UDPAddr{IP: to, Port: 68}) // A client that gets no answer asks again.
	}
}

func parseDHCPOptions(data []byte) map[byte][]byte {
	options := map[byte][]byte{}
	for len(data) >= 2 && data[0] != optionEnd {
		if data[0] == optionPad {
			data = data[1:]
			continue
		}
		end := min(2+int(data[1]), len(data))
		options[data[0]], data = data[2:end], data[end:]
	}
	return options
}

func (l *link) dhcpReply(request []byte, kind byte) []byte {
	const bootReply, shortestMessage = 2, 300
	reply := slices.Concat(request[:dhcpOptions], []byte{optionType, 1, kind, optionServer, 4}, l.Gateway.AsSlice())
	reply[0] = bootReply
	if kind != dhcpNak {
		copy(reply[dhcpYourAddress:], l.Address.Addr().AsSlice())
		options := l.leaseOptions()
		for _, code := range slices.Sorted(maps.Keys(options)) {
			if value := options[code]; len(value) > 0 {
				reply = append(append(reply, code, byte(len(value))), value...)
			}
		}
	}
	reply = append(reply, optionEnd)
	return append(reply, make([]byte, max(0, shortestMessage-len(reply)))...)
}

func (l *link) leaseOptions() map[byte][]byte {
	options := map[byte][]byte{
		optionNetmask:  net.CIDRMask(l.Address.Bits(), 32),
		optionDNS:      packAddresses(l.Lease.DNS...),
		optionHostname: []byte(l.Lease.Hostname),
		optionDomain:   []byte(l.Lease.Domain),
		optionMTU:      binary.BigEndian.AppendUint16(nil, uint16(l.MTU)),
		optionNTP:      packAddresses(l.Lease.NTP...),
		optionDuration: binary.BigEndian.AppendUint32(nil, uint32(cmp.Or(l.Lease.Duration, time.Hour)/time.Second)),
	}
	if !l.Lease.NoRouter {
		options[optionRouter] = l.Gateway.AsSlice()
	}
	for _, r := range l.Lease.Routes {
		to := netip.MustParsePrefix(r.To)
		significant := to.Addr().AsSlice()[:(to.Bits()+7)/8]
		options[optionRoutes] = slices.Concat(options[optionRoutes], []byte{byte(to.Bits())}, significant, packAddresses(r.Via))
	}
	maps.Copy(options, l.Lease.Options)
	return options
}

func packAddresses(addresses ...string) (packed []byte) {
	for _, address := range addresses {
		packed = append(packed, netip.MustParseAddr(address).AsSlice()...)
	}
	return packed
}
