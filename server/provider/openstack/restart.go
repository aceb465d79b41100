package openstack

import (
	"context"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/provisionr/provisionr/server/provider"
)

// Restart implements provider.Provider with a hard reboot: a soft one depends on the guest, and on the hypervisor to give up on it.
func (p *Provider) Restart(ctx context.Context, machineID, _ string) error {
	s, err := p.open(ctx)
	if err != nil {
		return err
	}
	there, err := p.find(ctx, s, machineID)
	if err != nil {
		return err
	}
	server, _ := there.main()
	if server == nil {
		return provider.Errorf(provider.NotFound, "openstack: machine %s has no server", machineID)
	}
	err = servers.Reboot(ctx, s.compute, server.ID, servers.RebootOpts{Type: servers.HardReboot}).ExtractErr()
	return fail(err, "rebooting server "+server.ID)
}
