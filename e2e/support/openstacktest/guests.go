package openstacktest

import (
	"cmp"
	"net/netip"
	"slices"
)

// RootGiB is the size of the flavor's root disk.
const RootGiB = 10

// A Guest describes a server of the fake to a hypervisor, for tests that boot a real virtual machine in its place.
type Guest struct {
	Server
	MAC     string
	Address netip.Addr
	// Volumes are in the order in which they were attached.
	Volumes []Volume
}

// Guests advances each server's pending change of status, as a client's read would, and returns the servers that still have their
// network port.
func (c *Cloud) Guests() (all []Guest) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.Servers {
		c.describeAndAdvanceServer(s)
		port := c.Ports[s.Port]
		if port["device_id"] != s.ID {
			continue
		}
		g := Guest{Server: *s, MAC: port["mac_address"].(string)}
		g.Address = netip.MustParseAddr(port["fixed_ips"].([]Object)[0]["ip_address"].(string))
		for _, v := range c.Volumes {
			if v.Server == s.ID {
				g.Volumes = append(g.Volumes, *v)
			}
		}
		slices.SortFunc(g.Volumes, func(a, b Volume) int { return cmp.Compare(a.Device, b.Device) })
		all = append(all, g)
	}
	return all
}

// PoweredOff records that a server's guest has switched itself off.
func (c *Cloud) PoweredOff(serverID string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.Servers[serverID]; s != nil && s.Task != "deleting" {
		s.Status, s.Task = "SHUTOFF", ""
	}
}
