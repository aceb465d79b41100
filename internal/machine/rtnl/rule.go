package rtnl

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// MainTable is the routing table of ordinary routes.
const MainTable = unix.RT_TABLE_MAIN

// Rule selects a routing table for IPv4 packets (ip-rule(8)). Its zero fields match every packet.
//
// Rules are marked as the kernel's, because systemd-networkd deletes all others that it did not make.
type Rule struct {
	Priority, Table int
	From, To        netip.Prefix
	// In is the interface on which a forwarded packet arrived.
	In string
	// UDPSource is a source port.
	UDPSource uint16
}

// Rules returns the rules that AddRule has made with one of the priorities.
func Rules(priorities ...int) (rules []Rule, _ error) {
	list, err := Dump(func() ([]netlink.Rule, error) { return netlink.RuleList(netlink.FAMILY_V4) })
	for _, r := range list {
		if r.Protocol != unix.RTPROT_KERNEL || !slices.Contains(priorities, r.Priority) {
			continue
		}
		rule := Rule{Priority: r.Priority, Table: r.Table, From: Prefix(r.Src), To: Prefix(r.Dst), In: r.IifName}
		if r.Sport != nil {
			rule.UDPSource = r.Sport.Start
		}
		rules = append(rules, rule)
	}
	return rules, failure(err, "list routing rules", unix.EOPNOTSUPP)
}

// AddRule adds a rule.
func AddRule(r Rule) error {
	return failure(netlink.RuleAdd(r.request()), "add routing rule "+r.String(), unix.EEXIST)
}

// DeleteRule removes a rule.
func DeleteRule(r Rule) error {
	return failure(netlink.RuleDel(r.request()), "delete routing rule "+r.String(), unix.ENOENT)
}

func (r Rule) request() *netlink.Rule {
	request := netlink.NewRule()
	request.Family, request.Protocol = netlink.FAMILY_V4, unix.RTPROT_KERNEL
	request.Priority, request.Table, request.IifName = r.Priority, r.Table, r.In
	if r.From.IsValid() {
		request.Src = IPNet(r.From)
	}
	if r.To.IsValid() {
		request.Dst = IPNet(r.To)
	}
	if r.UDPSource != 0 {
		request.IPProto, request.Sport = unix.IPPROTO_UDP, netlink.NewRulePortRange(r.UDPSource, r.UDPSource)
	}
	return request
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

// Exit is the default route of a table other than the main one: through a link, and from a source address.
type Exit struct {
	Table, Link int
	Source      netip.Addr
}

// HasExit reports whether a table has the route.
func HasExit(e Exit) (bool, error) {
	list, err := Dump(func() ([]netlink.Route, error) {
		return netlink.RouteListFiltered(netlink.FAMILY_V4, e.request(), netlink.RT_FILTER_TABLE|netlink.RT_FILTER_OIF|netlink.RT_FILTER_SRC)
	})
	return len(list) > 0, failure(err, fmt.Sprintf("list the routes of table %d", e.Table))
}

// SetExit gives a table the route, in the place of any other default route.
func SetExit(e Exit) error {
	return failure(netlink.RouteReplace(e.request()), fmt.Sprintf("set the route of table %d", e.Table))
}

func (e Exit) request() *netlink.Route {
	return &netlink.Route{
		Table: e.Table, LinkIndex: e.Link, Src: e.Source.AsSlice(), Dst: IPNet(netip.PrefixFrom(netip.IPv4Unspecified(), 0)),
		Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC,
	}
}
