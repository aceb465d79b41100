package vpn

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

const (
	kernelKind    = "wireguard"
	userspaceKind = "tuntap"
	// routeMetric keeps VPN routes from replacing system routes, which win if their metric is lower.
	routeMetric = 51
)

// ensureLink creates the interface in the kernel, or in user space if the kernel lacks WireGuard.
func (t *tunnel) ensureLink(ctx context.Context) (rtnl.Link, error) {
	if err := t.markInstalled(); err != nil {
		return rtnl.Link{}, err
	}
	link, found, err := rtnl.FindLink(Link)
	if err != nil {
		return rtnl.Link{}, err
	}
	if !found {
		err = rtnl.AddLink(Link, kernelKind)
		if errors.Is(err, unix.EOPNOTSUPP) {
			err = t.startProgram(ctx)
		}
	} else if link.Kind == userspaceKind {
		err = t.ensureProgram(ctx)
	}
	if err != nil {
		return rtnl.Link{}, err
	}
	link, found, err = rtnl.FindLink(Link)
	if err == nil && !found {
		err = errs.New(errs.Internal, "cannot make interface %s: it is not there although %s runs", Link, unit)
	}
	return link, err
}

// linkChange lists the required changes to the interface's MTU, addresses and routes.
type linkChange struct {
	link                       rtnl.Link
	mtu                        int
	newAddresses, oldAddresses []rtnl.Address
	newRoutes, oldRoutes       []rtnl.Route
	rules                      ruleChange
}

// differences compares the interface with the desired one. We manage all its addresses and routes except the kernel's.
func (t *tunnel) differences(link rtnl.Link) (*linkChange, error) {
	n := &linkChange{link: link}
	addresses, err := rtnl.Addresses()
	if err != nil {
		return nil, err
	}
	if n.mtu, err = t.underlay.limit(t.config.mtu, addresses); err != nil {
		return nil, err
	}
	want := rtnl.Address{Link: link.Index, Prefix: t.config.address}
	if !slices.Contains(addresses, want) {
		n.newAddresses = append(n.newAddresses, want)
	}
	for _, a := range addresses {
		if a.Link == link.Index && a != want && !a.Prefix.Addr().IsLinkLocalUnicast() {
			n.oldAddresses = append(n.oldAddresses, a)
		}
	}
	routes, err := rtnl.Routes()
	if err != nil {
		return nil, err
	}
	for _, to := range t.config.routes {
		r := rtnl.Route{To: to, Link: link.Index, Metric: routeMetric}
		if !slices.ContainsFunc(routes, r.Same) {
			n.newRoutes = append(n.newRoutes, r)
		}
	}
	for _, r := range routes {
		if r.Link == link.Index && !r.Kernel && !slices.Contains(t.config.routes, r.To) {
			n.oldRoutes = append(n.oldRoutes, r)
		}
	}
	n.rules, err = t.config.joined.differences(link.Index)
	return n, err
}

func (n *linkChange) text() string {
	var lines []string
	if n.link.MTU != n.mtu {
		lines = append(lines, fmt.Sprintf("-mtu %d", n.link.MTU), fmt.Sprintf("+mtu %d", n.mtu))
	}
	if !n.link.Up {
		lines = append(lines, "-down", "+up")
	}
	for _, a := range n.oldAddresses {
		lines = append(lines, "-address "+a.Prefix.String())
	}
	for _, a := range n.newAddresses {
		lines = append(lines, "+address "+a.Prefix.String())
	}
	for _, r := range n.oldRoutes {
		lines = append(lines, "-route "+r.To.String())
	}
	for _, r := range n.newRoutes {
		lines = append(lines, "+route "+r.To.String())
	}
	if lines = append(lines, n.rules.lines()...); len(lines) == 0 {
		return ""
	}
	return "interface " + Link + ":\n" + strings.Join(lines, "\n")
}

func (n *linkChange) apply() error {
	for _, r := range n.oldRoutes {
		if err := rtnl.DeleteRoute(r); err != nil {
			return err
		}
	}
	for _, a := range n.oldAddresses {
		if err := rtnl.DeleteAddress(a); err != nil {
			return err
		}
	}
	if n.link.MTU != n.mtu {
		if err := rtnl.SetMTU(n.link.Index, n.mtu); err != nil {
			return err
		}
	}
	for _, a := range n.newAddresses {
		if err := rtnl.AddAddress(a); err != nil {
			return err
		}
	}
	if !n.link.Up {
		if err := rtnl.SetUp(n.link.Index); err != nil {
			return err
		}
	}
	for _, r := range n.newRoutes {
		if err := rtnl.AddRoute(r); err != nil && !errors.Is(err, unix.EEXIST) {
			return err
		}
	}
	return n.rules.apply()
}

// undo returns the commands that revert the change.
func (n *linkChange) undo() [][]string {
	all := n.rules.undo()
	route := func(verb string, r rtnl.Route) {
		all = append(all, []string{"ip", "route", verb, r.To.String(), "dev", Link, "metric", strconv.Itoa(int(r.Metric))})
	}
	address := func(verb string, p netip.Prefix) {
		all = append(all, []string{"ip", "address", verb, p.String(), "dev", Link})
	}
	for _, r := range n.newRoutes {
		route("del", r)
	}
	for _, a := range n.newAddresses {
		address("del", a.Prefix)
	}
	if n.link.MTU != n.mtu {
		all = append(all, []string{"ip", "link", "set", "dev", Link, "mtu", strconv.Itoa(n.link.MTU)})
	}
	for _, a := range n.oldAddresses {
		address("replace", a.Prefix)
	}
	for _, r := range n.oldRoutes {
		route("replace", r)
	}
	return all
}
