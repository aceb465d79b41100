package rtnl

import (
	"fmt"
	"net/netip"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/linux"
)

// MainTable is the routing table of ordinary routes.
const MainTable = linux.RT_TABLE_MAIN

// Rule selects a routing table for IPv4 packets (ip-rule(8)). A field that is zero matches every packet.
//
// Rules are added with "protocol kernel", because systemd-networkd deletes all other rules that it did not create.
type Rule struct {
	Priority, Table int
	From, To        netip.Prefix
	// In is the interface on which a forwarded packet arrived.
	In string
	// UDPSource is a source port.
	UDPSource uint16
}

// String returns the arguments of "ip rule add".
func (r Rule) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "priority %d", r.Priority)
	if r.From.IsValid() {
		fmt.Fprintf(&b, " from %s", r.From)
	}
	if r.To.IsValid() {
		fmt.Fprintf(&b, " to %s", r.To)
	}
	if r.In != "" {
		fmt.Fprintf(&b, " iif %s", r.In)
	}
	if r.UDPSource != 0 {
		fmt.Fprintf(&b, " ipproto %d sport %d", unix.IPPROTO_UDP, r.UDPSource)
	}
	return fmt.Sprintf("%s table %d protocol kernel", &b, r.Table)
}

// Exit is the default route of a routing table other than the main table. It sends packets through the interface with index Link, with
// Source as their source address.
type Exit struct {
	Table, Link int
	Source      netip.Addr
}
