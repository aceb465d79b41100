//go:build linux

package network

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/machine/rtnl"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
)

// checkOverlap returns Invalid if the network's range overlaps that of a host interface other than the network's own bridge. An overlap
// would cut off either the machines or the host's own network.
func checkOverlap(n Network, bridge string) error {
	addresses, err := rtnl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, netlink.FAMILY_V4) })
	if err != nil {
		return fmt.Errorf("cannot list the host's addresses: %w", err)
	}
	ownBridge, _ := netlink.LinkByName(bridge) // nil when it is not there yet
	for _, a := range addresses {
		ip, ok := netip.AddrFromSlice(a.IP.To4())
		bits, _ := a.Mask.Size()
		onOwnBridge := ownBridge != nil && a.LinkIndex == ownBridge.Attrs().Index
		if !ok || onOwnBridge {
			continue
		}
		if other := netip.PrefixFrom(ip, bits); other.Overlaps(n.Prefix) {
			return provider.Errorf(provider.Invalid, "range %s overlaps the host's address %s: choose another range for the network",
				n.Prefix, other)
		}
	}
	return nil
}

// ensureBridge creates the network's bridge if needed, gives it the gateway address and brings it up. The alias marks the bridge as the
// provider's for removeLinks, and group is the interface group that the firewall rules match.
func ensureBridge(n Network, name, alias string, group int) error {
	link, err := netlink.LinkByName(name)
	if errors.As(err, new(netlink.LinkNotFoundError)) {
		attrs := netlink.NewLinkAttrs()
		attrs.Name = name
		// Without a fixed MAC address, a bridge changes its address as ports come and go, which makes the machines' ARP entries stale.
		attrs.HardwareAddr = host.HardwareAddress(name)
		if err := netlink.LinkAdd(&netlink.Bridge{LinkAttrs: attrs}); err != nil && !errors.Is(err, os.ErrExist) {
			return fmt.Errorf("bridge %s: %w", name, err)
		}
		link, err = netlink.LinkByName(name)
	}
	if err != nil {
		return fmt.Errorf("bridge %s: %w", name, err)
	}
	if err := errors.Join(netlink.LinkSetAlias(link, alias), netlink.LinkSetGroup(link, group)); err != nil {
		return fmt.Errorf("bridge %s: %w", name, err)
	}
	address := &netlink.Addr{IPNet: &net.IPNet{IP: n.Gateway.AsSlice(), Mask: net.CIDRMask(n.Prefix.Bits(), 32)}}
	if err := netlink.AddrReplace(link, address); err != nil {
		return fmt.Errorf("address of bridge %s: %w", name, err)
	}
	if err := disableIPv6(name); err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}

// RemoveLink removes an interface. A missing interface is not an error.
func RemoveLink(name string) error {
	link, err := netlink.LinkByName(name)
	if err == nil {
		err = netlink.LinkDel(link)
	}
	// ENODEV: the kernel removed it after the look-up, together with the namespace of its other end.
	if errors.As(err, new(netlink.LinkNotFoundError)) || errors.Is(err, unix.ENODEV) {
		return nil
	}
	return err
}

// removeLinks removes every link that has the alias, whatever its name.
func removeLinks(alias string) error {
	links, err := rtnl.Dump(netlink.LinkList)
	if err != nil {
		return fmt.Errorf("cannot list the host's links: %w", err)
	}
	for _, l := range links {
		if l.Attrs().Alias == alias {
			err = errors.Join(err, RemoveLink(l.Attrs().Name))
		}
	}
	return err
}

// disableIPv6 disables IPv6 on a host link, so that machines cannot use it to bypass the rules for their IPv4 addresses.
func disableIPv6(link string) error {
	err := os.WriteFile(filepath.Join("/proc/sys/net/ipv6/conf", link, "disable_ipv6"), []byte("1"), 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return err
}

// AddTap creates a persistent tap device (tun(4)), or reuses an existing one, and adds it to the network's bridge.
func (m *Manager) AddTap(name string, n Network) error {
	bridge, err := netlink.LinkByName(m.Bridge(n.Name))
	if err != nil {
		return fmt.Errorf("bridge of network %s: %w", n.Name, err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name = name
	tap := &netlink.Tuntap{LinkAttrs: attrs, Mode: netlink.TUNTAP_MODE_TAP, Flags: netlink.TUNTAP_DEFAULTS | netlink.TUNTAP_VNET_HDR}
	if err := netlink.LinkAdd(tap); err != nil && !errors.Is(err, os.ErrExist) {
		return fmt.Errorf("tap %s: %w", name, err)
	}
	link, err := netlink.LinkByName(name)
	if err != nil {
		return fmt.Errorf("tap %s: %w", name, err)
	}
	for _, set := range []func() error{
		func() error { return netlink.LinkSetAlias(link, m.config.Scope) },
		func() error { return disableIPv6(name) },
		func() error { return netlink.LinkSetMaster(link, bridge) },
		func() error { return netlink.LinkSetUp(link) },
	} {
		if err := set(); err != nil {
			return fmt.Errorf("tap %s: %w", name, err)
		}
	}
	return nil
}
