package local

import (
	"context"
	"errors"
	"io/fs"
	"net"
	"os"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host/network"
	"github.com/provisionr/provisionr/server/provider/host/process"
)

// abandoned reports whether a machine should be running, but both its init and its keeper (the host process that supervises it) are
// gone, as after a host reboot.
func (p *Provider) abandoned(id string) bool {
	recorded, alive, err := p.readState(id)
	if err != nil || alive || !recorded.On {
		return false
	}
	current, err := process.Find(recorded.Keeper.PID)
	pidReused := err == nil && current != recorded.Keeper
	return errors.Is(err, fs.ErrNotExist) || pidReused
}

// revive boots a machine that has run before. It fails if the machine's bridge does not exist yet.
func (p *Provider) revive(ctx context.Context, request *provisionrv1.LaunchRequest) error {
	recorded, _, err := p.readState(request.GetMachineId())
	if err != nil {
		return err
	}
	if recorded.Lower == "" {
		return provider.Errorf(provider.Invalid, "machine %s has no record of a first boot, so it can only be replaced", request.GetMachineId())
	}
	spec, err := p.spec(request, recorded.Lower)
	if err != nil {
		return err
	}
	if _, err := net.InterfaceByName(spec.Link.Bridge); err != nil {
		return err
	}
	if _, err := os.Stat(spec.Lower); err != nil {
		return err
	}
	return p.boot(ctx, spec, request.GetHardware())
}

// Restart implements provider.Provider: it kills the machine and boots it again. If this server dies in between, the machine is abandoned
// and Run starts it.
func (p *Provider) Restart(ctx context.Context, machineID, _ string) error {
	return p.Machines.Restart(ctx, machineID, p.reset)
}

// Start implements provider.Starter.
func (p *Provider) Start(ctx context.Context, machineID, _ string) error {
	return p.Machines.Start(ctx, machineID, func(ctx context.Context, request *provisionrv1.LaunchRequest) error {
		instance, err := p.instance(machineID)
		if err != nil {
			return err
		}
		if instance.State != provider.Stopped && !p.abandoned(machineID) {
			return nil // already running or starting
		}
		return p.reset(ctx, request)
	})
}

// reset kills whatever still runs of a machine, and boots it with the files that it has.
func (p *Provider) reset(ctx context.Context, request *provisionrv1.LaunchRequest) error {
	id := request.GetMachineId()
	group, err := p.machineCgroup(id)
	if err != nil {
		return err
	}
	if err := errors.Join(group.Destroy(ctx), network.RemoveLink(p.linkName(id))); err != nil {
		return err
	}
	return p.revive(ctx, request)
}
