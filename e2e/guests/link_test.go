//go:build machine

package guests

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
)

// linksMade numbers the links of the namespace.
var linksMade atomic.Int32

// A link is the TAP device and DHCP server that connect one network card of a QEMU guest to the test's network namespace. It exists
// while the guest is powered on.
type link struct {
	card
	name string
	dhcp net.PacketConn
	// renewals counts the times that the guest has extended a lease that it had.
	renewals atomic.Int32
}

// macOf returns the default hardware address of a card.
func macOf(address netip.Addr) string {
	return append(net.HardwareAddr{2, 0}, address.AsSlice()...).String()
}

// addLoopbackAddress adds an address to the namespace's loopback interface. It rejects the addresses of real clouds' services.
func addLoopbackAddress(address netip.Addr) error {
	for _, prefix := range vendorAddresses {
		if prefix.Contains(address) {
			return fmt.Errorf("%s is a vendor's fixed address, which may appear only inside a guest; use servicesAddress", address)
		}
	}
	_, err := runProgram("ip", "address", "replace", address.String()+"/32", "dev", "lo")
	return err
}

func (g *guest) openLink(c card) (*link, error) {
	c.MAC, c.Model, c.MTU = cmp.Or(c.MAC, macOf(c.Address.Addr())), cmp.Or(c.Model, "virtio-net-pci"), cmp.Or(c.MTU, 1500)
	l := &link{card: c, name: fmt.Sprint("guest", linksMade.Add(1))}
	if err := addLoopbackAddress(c.Gateway); err != nil {
		return nil, err
	}
	const script = `link=$1 mtu=$2 gateway=$3 address=$4
		ip tuntap add $link mode tap
		echo 1 >/proc/sys/net/ipv4/conf/$link/proxy_arp
		echo 0 >/proc/sys/net/ipv4/neigh/$link/proxy_delay
		ip link set $link mtu $mtu up
		ip address add $gateway/32 dev $link
		ip route replace $address/32 dev $link`
	if _, err := runProgram("sh", "-euc", script, "-", l.name, fmt.Sprint(c.MTU), c.Gateway.String(), c.Address.Addr().String()); err != nil {
		return nil, err
	}
	if err := l.listenForDHCP(); err != nil {
		return nil, err
	}
	if c.Lease != nil {
		go l.serveDHCP(g)
	}
	return l, nil
}

func (l *link) close() {
	l.dhcp.Close()
	_, _ = runProgram("ip", "link", "delete", l.name) // At the latest, it ends with the namespace.
}
