package rtnl

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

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
	return rules, wrapError(err, "list routing rules", unix.EOPNOTSUPP)
}

// AddRule adds a rule.
func AddRule(r Rule) error {
	return wrapError(netlink.RuleAdd(r.request()), "add routing rule "+r.String(), unix.EEXIST)
}

// DeleteRule removes a rule.
func DeleteRule(r Rule) error {
	return wrapError(netlink.RuleDel(r.request()), "delete routing rule "+r.String(), unix.ENOENT)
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

// HasExit reports whether routing table e.Table has the default route that e describes.
func HasExit(e Exit) (bool, error) {
	list, err := Dump(func() ([]netlink.Route, error) {
		return netlink.RouteListFiltered(netlink.FAMILY_V4, e.request(), netlink.RT_FILTER_TABLE|netlink.RT_FILTER_OIF|netlink.RT_FILTER_SRC)
	})
	return len(list) > 0, wrapError(err, fmt.Sprintf("list the routes of table %d", e.Table))
}

// SetExit makes e the default route of its table, replacing any other default route.
func SetExit(e Exit) error {
	return wrapError(netlink.RouteReplace(e.request()), fmt.Sprintf("set the route of table %d", e.Table))
}

func (e Exit) request() *netlink.Route {
	return &netlink.Route{
		Table: e.Table, LinkIndex: e.Link, Src: e.Source.AsSlice(), Dst: IPNet(netip.PrefixFrom(netip.IPv4Unspecified(), 0)),
		Scope: netlink.SCOPE_LINK, Protocol: unix.RTPROT_STATIC,
	}
}
