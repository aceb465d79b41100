package rtnl

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/linux"
)

// metric6 is the kernel's default metric for IPv6 routes (IP6_RT_PRIO_USER).
const metric6 = 1024

// Route is a route of the main table.
type Route struct {
	// To is 0.0.0.0/0 or ::/0 for the default route.
	To netip.Prefix
	// Via is the gateway, or the zero value for an on-link route.
	Via    netip.Addr
	Link   int
	Metric uint32
	// Kernel marks a route that the kernel created for an address. Leave it unset when adding a route.
	Kernel bool
}

// Routes returns the main table's unicast routes that have a single interface.
func Routes() ([]Route, error) {
	list, err := Dump(func() ([]netlink.Route, error) { return netlink.RouteList(nil, unix.AF_UNSPEC) })
	if err != nil {
		return nil, fmt.Errorf("cannot list routes: %w", err)
	}
	var routes []Route
	for _, r := range list {
		to := Prefix(r.Dst)
		if r.Type != linux.RTN_UNICAST || r.LinkIndex == 0 || !to.IsValid() {
			continue
		}
		via, _ := netip.AddrFromSlice(r.Gw)
		routes = append(routes, Route{To: to, Via: via, Link: r.LinkIndex, Metric: uint32(r.Priority), Kernel: r.Protocol == linux.RTPROT_KERNEL})
	}
	return routes, nil
}

// Same reports whether two routes are equal, allowing for the default IPv6 metric.
func (r Route) Same(o Route) bool {
	return r.To == o.To && r.Via == o.Via && r.Link == o.Link && r.metric() == o.metric()
}

func (r Route) metric() uint32 {
	if r.Metric == 0 && !r.To.Addr().Is4() && !r.Kernel {
		return metric6
	}
	return r.Metric
}

// AddRoute adds a route. It fails with EEXIST if another has the same destination and metric.
func AddRoute(r Route) error { return putRoute(r, netlink.RouteAdd) }

// ReplaceRoute adds a route, replacing any route with the same destination and metric.
func ReplaceRoute(r Route) error { return putRoute(r, netlink.RouteReplace) }

func putRoute(r Route, put func(*netlink.Route) error) error {
	request := r.request()
	request.Protocol = linux.RTPROT_STATIC
	// An IPv4 route without a gateway gets link scope, as with ip-route(8).
	if !r.Via.IsValid() && r.To.Addr().Is4() {
		request.Scope = linux.RT_SCOPE_LINK
	}
	return wrapError(put(request), "add route to "+r.To.String())
}

// DeleteRoute removes a route, whatever its protocol and scope.
func DeleteRoute(r Route) error {
	request := r.request()
	// In a deletion, this scope matches every scope.
	request.Scope = linux.RT_SCOPE_NOWHERE
	// It is not an error if the route or its interface is already gone.
	return wrapError(netlink.RouteDel(request), "delete route to "+r.To.String(), unix.ESRCH, unix.ENODEV)
}

func (r Route) request() *netlink.Route {
	return &netlink.Route{Type: linux.RTN_UNICAST, Dst: IPNet(r.To.Masked()), Gw: r.Via.AsSlice(), LinkIndex: r.Link, Priority: int(r.metric())}
}
