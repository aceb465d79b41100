package sim

import (
	"context"

	"github.com/provisionr/provisionr/server/provider"
)

// PowerOff marks a machine as stopped, as if it had run the poweroff command. Its [Cloud.Boot] callback keeps running, because the
// callback's in-memory state is the machine's simulated disk, which must survive until Start.
func (c *Cloud) PowerOff(machineID string) {
	c.lock()
	defer c.mu.Unlock()
	for _, i := range c.instances {
		if i.MachineID == machineID {
			i.State = provider.Stopped
		}
	}
}

// Start implements provider.Starter.
func (p *Provider) Start(ctx context.Context, machineID, _ string) error {
	return p.call(ctx, opStart, machineID, func() error {
		instances := p.cloud.instancesOf(machineKey{p.cluster, machineID})
		switch {
		case len(instances) == 0:
			return provider.Errorf(provider.NotFound, "cannot start machine %s: it does not exist", machineID)
		case instances[0].Broken:
			return provider.Errorf(provider.Invalid, "cannot start machine %s: it is broken", machineID)
		}
		instances[0].State = provider.Running
		return nil
	})
}

// isOff reports whether an instance is switched off.
func (c *Cloud) isOff(i *Instance) bool {
	c.lock()
	defer c.mu.Unlock()
	return i.State == provider.Stopped
}
