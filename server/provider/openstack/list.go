package openstack

import (
	"context"
	"iter"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// List implements provider.Provider. It yields the cluster's servers. A machine of which only ports, floating IPs or volumes remain is
// reported as stopped, so that the caller can clean them up.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() ([]provider.Instance, error) {
		all, err := p.list(ctx)
		return all, provider.Uncertain(err)
	})
}

func (p *Provider) list(ctx context.Context) ([]provider.Instance, error) {
	s, err := p.open(ctx)
	if err != nil {
		return nil, err
	}
	// List ports first, so that a concurrent new server appears in the server list.
	allPorts, err := s.ports(ctx, "")
	if err != nil {
		return nil, err
	}
	allServers, err := s.servers(ctx, "")
	if err != nil {
		return nil, err
	}
	portByServer := make(map[string]*ports.Port, len(allPorts))
	for n := range allPorts {
		if id := allPorts[n].DeviceID; id != "" {
			portByServer[id] = &allPorts[n]
		}
	}
	var all, leftovers []provider.Instance
	listed := make(map[string]bool, len(allServers))
	add := func(server *servers.Server) {
		listed[server.ID] = true
		all = append(all, instanceOf(server.Metadata[keyMachine], server, portByServer[server.ID]))
	}
	for n := range allServers {
		add(&allServers[n])
	}
	for n := range allPorts {
		port := &allPorts[n]
		// The server list omits the servers of an unreachable cell, so look up any unlisted server that a port is attached to.
		if port.DeviceID != "" && !listed[port.DeviceID] {
			server, err := s.serverOfPort(ctx, port)
			if err != nil {
				return nil, err
			}
			if server != nil && p.owns(server, "") {
				add(server)
			}
		}
		// Every resource is a candidate leftover. WithLeftovers keeps only the candidates whose machine has no server.
		machine, _ := p.machineOfPort(port)
		leftovers = append(leftovers, instanceOf(machine, &servers.Server{ID: "port/" + port.ID}, port))
	}
	floating, err := s.floatingIPs(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, ip := range floating {
		machine, _ := p.machineOf(ip.Description)
		leftovers = append(leftovers, provider.Instance{MachineID: machine, ProviderID: "floatingip/" + ip.ID})
	}
	disks, err := s.machineVolumes(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, volume := range disks {
		leftovers = append(leftovers, provider.Instance{MachineID: volume.Metadata[keyMachine], ProviderID: "volume/" + volume.ID})
	}
	return driver.WithLeftovers(all, leftovers), nil
}
