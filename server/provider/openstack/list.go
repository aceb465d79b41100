package openstack

import (
	"context"
	"iter"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// List yields the cluster's servers, and as stopped the machines of which only ports, floating IPs or volumes are left.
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
	claims, err := s.ports(ctx, "")
	if err != nil {
		return nil, err
	}
	made, err := s.servers(ctx, "")
	if err != nil {
		return nil, err
	}
	byServer := make(map[string]*ports.Port, len(claims))
	for n := range claims {
		if id := claims[n].DeviceID; id != "" {
			byServer[id] = &claims[n]
		}
	}
	var all, left []provider.Instance
	listed := make(map[string]bool, len(made))
	add := func(server *servers.Server) {
		listed[server.ID] = true
		all = append(all, instance(server.Metadata[keyMachine], server, byServer[server.ID]))
	}
	for n := range made {
		add(&made[n])
	}
	for n := range claims {
		port := &claims[n]
		if port.DeviceID != "" && !listed[port.DeviceID] {
			server, err := s.serverOfPort(ctx, port)
			if err != nil {
				return nil, err
			}
			if server != nil && p.owns(server, "") {
				add(server)
			}
		}
		machine, _ := p.machineOfPort(port)
		left = append(left, instance(machine, &servers.Server{ID: "port/" + port.ID}, port))
	}
	floating, err := s.floating(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, ip := range floating {
		machine, _ := p.machineOf(ip.Description)
		left = append(left, provider.Instance{MachineID: machine, ProviderID: "floatingip/" + ip.ID})
	}
	disks, err := s.volumes(ctx, "")
	if err != nil {
		return nil, err
	}
	for _, volume := range disks {
		left = append(left, provider.Instance{MachineID: volume.Metadata[keyMachine], ProviderID: "volume/" + volume.ID})
	}
	return driver.WithLeftovers(all, left), nil
}
