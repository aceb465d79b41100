package rtnl

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/linux"
)

// maxTries bounds the attempts at a dump that concurrent changes interrupt.
const maxTries = 5

// Dump calls list, which performs a netlink dump. It retries if a concurrent change interrupted the dump, because such a dump may be
// incomplete.
func Dump[T any](list func() ([]T, error)) ([]T, error) {
	for try := 1; ; try++ {
		all, err := list()
		if err == nil {
			return all, nil
		}
		if !errors.Is(err, errDumpInterrupted) || try == maxTries {
			return nil, err
		}
	}
}

// Link is a network interface.
type Link struct {
	Index int
	Name  string
	MTU   int
	Up    bool
	// Kind is the link type, such as wireguard or tuntap.
	Kind string
}

// Links returns all interfaces.
func Links() ([]Link, error) {
	list, err := Dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("cannot list links: %w", err)
	}
	var links []Link
	for _, l := range list {
		a := l.Attrs()
		links = append(links, Link{Index: a.Index, Name: a.Name, MTU: a.MTU, Up: a.Flags&net.FlagUp != 0, Kind: l.Type()})
	}
	return links, nil
}

// FindLink returns the interface of a name, and whether there is one.
func FindLink(name string) (Link, bool, error) {
	links, err := Links()
	for _, l := range links {
		if l.Name == name {
			return l, true, nil
		}
	}
	return Link{}, false, err
}

// AddLink creates an interface. The error wraps unix.EOPNOTSUPP if the kernel does not support the kind.
func AddLink(name, kind string) error {
	link := &netlink.GenericLink{LinkAttrs: netlink.NewLinkAttrs(), LinkType: kind}
	link.Name = name
	return wrapError(netlink.LinkAdd(link), fmt.Sprintf("add link %s of kind %s", name, kind))
}

// DeleteLink removes an interface.
func DeleteLink(index int) error {
	return wrapError(netlink.LinkDel(linkAt(index)), fmt.Sprintf("delete link %d", index), unix.ENODEV)
}

// SetUp brings an interface up.
func SetUp(index int) error {
	return wrapError(netlink.LinkSetUp(linkAt(index)), fmt.Sprintf("bring up link %d", index))
}

// SetMTU sets an interface's MTU, in bytes.
func SetMTU(index, mtu int) error {
	return wrapError(netlink.LinkSetMTU(linkAt(index), mtu), fmt.Sprintf("set MTU %d of link %d", mtu, index))
}

func linkAt(index int) netlink.Link {
	return &netlink.Device{LinkAttrs: netlink.LinkAttrs{Index: index}}
}

// Address is an address of an interface with the length of its network's prefix.
type Address struct {
	Link   int
	Prefix netip.Prefix
}

// Addresses returns the addresses of all interfaces.
func Addresses() ([]Address, error) {
	list, err := Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, unix.AF_UNSPEC) })
	if err != nil {
		return nil, fmt.Errorf("cannot list addresses: %w", err)
	}
	var addresses []Address
	for _, a := range list {
		if a.Peer != nil {
			a.Mask = a.Peer.Mask // For a point-to-point link, the library reports the prefix length on the peer's address.
		}
		if p := Prefix(a.IPNet); p.IsValid() {
			addresses = append(addresses, Address{a.LinkIndex, p})
		}
	}
	return addresses, nil
}

// AddAddress adds an address to an interface.
func AddAddress(a Address) error {
	return wrapError(netlink.AddrReplace(linkAt(a.Link), a.request()), "add address "+a.Prefix.String())
}

// DeleteAddress removes an address from an interface.
func DeleteAddress(a Address) error {
	return wrapError(netlink.AddrDel(linkAt(a.Link), a.request()), "delete address "+a.Prefix.String(), unix.EADDRNOTAVAIL, unix.ENODEV)
}

// request converts the address for netlink. It sets no broadcast address. It disables duplicate address detection, because allocated
// addresses are unique.
func (a Address) request() *netlink.Addr {
	r := &netlink.Addr{IPNet: IPNet(a.Prefix), Broadcast: net.IPv4zero}
	if !a.Prefix.Addr().Is4() {
		r.Flags = linux.IFA_F_NODAD
	}
	return r
}

// Prefix converts a net.IPNet to a netip.Prefix. The result is invalid for anything but IPv4 and IPv6.
func Prefix(n *net.IPNet) netip.Prefix {
	if n == nil {
		return netip.Prefix{}
	}
	addr, _ := netip.AddrFromSlice(n.IP)
	if len(n.Mask) == net.IPv4len {
		addr = addr.Unmap()
	}
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addr, bits)
}

// IPNet is the inverse of Prefix.
func IPNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}

// wrapError adds the failed action to err. It returns nil if err is nil or matches one of the ignored errors.
func wrapError(err error, action string, ignored ...error) error {
	if err == nil || slices.ContainsFunc(ignored, func(s error) bool { return errors.Is(err, s) }) {
		return nil
	}
	return fmt.Errorf("cannot %s: %w", action, err)
}
