package network

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// config holds the interface settings that the agent manages.
type config struct {
	// MTU 0 leaves it as it is.
	MTU       int            `json:"mtu,omitempty"`
	Addresses []netip.Prefix `json:"addresses,omitempty"`
	Routes    []route        `json:"routes,omitempty"`
}

type route struct {
	To     netip.Prefix `json:"to"`
	Via    netip.Addr   `json:"via"`
	Metric uint32       `json:"metric,omitempty"`
}

func (c config) empty() bool { return c.MTU == 0 && len(c.Addresses) == 0 && len(c.Routes) == 0 }

func parse(n *agentv1.Networking) (config, error) {
	c := config{MTU: int(n.GetMtu())}
	for _, text := range n.GetAddresses() {
		p, err := netip.ParsePrefix(text)
		if err != nil || p.Addr().Zone() != "" {
			return config{}, errs.New(errs.Invalid, "cannot use address %q of networking", text)
		}
		c.Addresses = append(c.Addresses, p)
	}
	for _, r := range n.GetRoutes() {
		to, err := netip.ParsePrefix(r.To)
		via, err2 := netip.ParseAddr(r.Via)
		if err != nil || err2 != nil || to.Addr().Is4() != via.Is4() || via.Zone() != "" {
			return config{}, errs.New(errs.Invalid, "cannot use route to %q via %q of networking", r.To, r.Via)
		}
		c.Routes = append(c.Routes, route{to.Masked(), via, r.Metric})
	}
	return c, nil
}

func (r route) on(link int) rtnl.Route {
	return rtnl.Route{To: r.To, Via: r.Via, Link: link, Metric: r.Metric}
}

// ipArgs returns the route as arguments of ip-route(8).
func (r route) ipArgs(link string) []string {
	w := []string{r.To.String(), "via", r.Via.String(), "dev", link}
	if r.Metric > 0 {
		w = append(w, "metric", fmt.Sprint(r.Metric))
	}
	return w
}

// record lists the agent's additions to an interface. It is stored on disk, so that exactly these can be removed later.
type record struct {
	Link string `json:"link"`
	// File is the configuration written for the network manager.
	File string `json:"file,omitempty"`
	// OldMTU is the original MTU.
	OldMTU int `json:"old_mtu,omitempty"`
	// Placed are the Routes that the agent has added successfully. They are known not to conflict with another route, so it is safe to
	// replace them.
	Placed []route `json:"placed,omitempty"`
	config
}

const (
	recordPath = conffile.StateDir + "/network.json"
	maxRecord  = 256 << 10
)

// readRecord loads the record. It treats a corrupt file as empty, so earlier additions to the interface stay until the next boot.
func readRecord(h *host.Host) (n record, err error) {
	err = conffile.LoadJSON(h, recordPath, maxRecord, &n)
	return n, err
}

func writeRecord(h *host.Host, n record) error {
	if n.Link == "" {
		return conffile.Remove(h, recordPath)
	}
	return conffile.SaveJSON(h, recordPath, n)
}

// linkState is an interface's current state.
type linkState struct {
	link      rtnl.Link
	addresses []netip.Prefix
	routes    []rtnl.Route
}

// change lists the required operations on an interface.
type change struct {
	// mtu 0 changes nothing.
	mtu                        int
	newAddresses, oldAddresses []netip.Prefix
	newRoutes, oldRoutes       []route
}

// diff computes the required change. It removes only addresses and routes that the record lists as the agent's.
func diff(now linkState, want config, before record) change {
	var c change
	mtu := want.MTU
	// The manifest has dropped its MTU. Restore the original, unless someone else has changed the MTU since the agent set it.
	if mtu == 0 && before.MTU != 0 && now.link.MTU == before.MTU {
		mtu = before.OldMTU
	}
	if mtu != 0 && mtu != now.link.MTU {
		c.mtu = mtu
	}
	c.newAddresses = subtract(want.Addresses, now.addresses)
	for _, a := range before.Addresses {
		if !slices.Contains(want.Addresses, a) && slices.Contains(now.addresses, a) {
			c.oldAddresses = append(c.oldAddresses, a)
		}
	}
	has := func(r route) bool { return slices.ContainsFunc(now.routes, r.on(now.link.Index).Same) }
	for _, r := range want.Routes {
		if !has(r) {
			c.newRoutes = append(c.newRoutes, r)
		}
	}
	for _, r := range before.Routes {
		if !slices.Contains(want.Routes, r) && has(r) {
			c.oldRoutes = append(c.oldRoutes, r)
		}
	}
	return c
}

func (c change) text(now linkState) string {
	var lines []string
	if c.mtu != 0 {
		lines = append(lines, fmt.Sprintf("-mtu %d", now.link.MTU), fmt.Sprintf("+mtu %d", c.mtu))
	}
	for _, a := range c.oldAddresses {
		lines = append(lines, "-address "+a.String())
	}
	for _, a := range c.newAddresses {
		lines = append(lines, "+address "+a.String())
	}
	for _, r := range c.oldRoutes {
		lines = append(lines, "-route "+strings.Join(r.ipArgs(now.link.Name), " "))
	}
	for _, r := range c.newRoutes {
		lines = append(lines, "+route "+strings.Join(r.ipArgs(now.link.Name), " "))
	}
	if len(lines) == 0 {
		return ""
	}
	return "interface " + now.link.Name + ":\n" + strings.Join(lines, "\n")
}

// undo returns the commands that revert the change.
func (c change) undo(now linkState) [][]string {
	var all [][]string
	name := now.link.Name
	for _, r := range c.newRoutes {
		all = append(all, append([]string{"ip", "route", "del"}, r.ipArgs(name)...))
	}
	for _, a := range c.newAddresses {
		all = append(all, []string{"ip", "address", "del", a.String(), "dev", name})
	}
	if c.mtu != 0 {
		all = append(all, []string{"ip", "link", "set", "dev", name, "mtu", fmt.Sprint(now.link.MTU)})
	}
	for _, a := range c.oldAddresses {
		all = append(all, []string{"ip", "address", "replace", a.String(), "dev", name})
	}
	for _, r := range c.oldRoutes {
		all = append(all, append([]string{"ip", "route", "replace"}, r.ipArgs(name)...))
	}
	return all
}

// apply makes the change. It deletes routes first, and adds routes last, when their gateways are reachable. A route in placed replaces
// any conflicting route. For other routes, a conflict is an error.
func (c change) apply(link int, placed []route) error {
	for _, r := range c.oldRoutes {
		if err := rtnl.DeleteRoute(r.on(link)); err != nil {
			return err
		}
	}
	for _, a := range c.oldAddresses {
		if err := rtnl.DeleteAddress(rtnl.Address{Link: link, Prefix: a}); err != nil {
			return err
		}
	}
	if c.mtu != 0 {
		if err := rtnl.SetMTU(link, c.mtu); err != nil {
			return err
		}
	}
	for _, a := range c.newAddresses {
		if err := rtnl.AddAddress(rtnl.Address{Link: link, Prefix: a}); err != nil {
			return err
		}
	}
	for _, r := range c.newRoutes {
		add := rtnl.AddRoute
		if slices.Contains(placed, r) {
			add = rtnl.ReplaceRoute
		}
		if err := add(r.on(link)); err != nil {
			addresses, _ := rtnl.Addresses() // They only improve the message.
			return r.explainError(err, link, addresses)
		}
	}
	return nil
}

// explainError explains why the kernel has refused the route on an interface. The message has the remedy, because reports may omit hints.
func (r route) explainError(err error, link int, addresses []rtnl.Address) error {
	var subnets []string
	reachable := false
	for _, a := range addresses {
		if a.Link != link {
			continue
		}
		reachable = reachable || a.Prefix.Contains(r.Via)
		if subnet := a.Prefix.Masked().String(); !a.Prefix.Addr().IsLinkLocalUnicast() && !slices.Contains(subnets, subnet) {
			subnets = append(subnets, subnet)
		}
	}
	// Blame the gateway only if the subnets are known and the kernel did not report a duplicate route (ErrExist).
	if !reachable && len(subnets) > 0 && !errors.Is(err, fs.ErrExist) {
		return errs.New(errs.Conflict, "%w: gateway %s is outside the machine's subnets (%s): set via in networking.routes to an address inside them",
			err, r.Via, strings.Join(subnets, ", "))
	}
	return errs.New(errs.Conflict, "%w", err).
		WithHint("check that %s is a neighbour on the machine's own interface, and no other route to %s has metric %d", r.Via, r.To, r.Metric)
}
