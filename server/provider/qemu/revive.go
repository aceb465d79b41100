package qemu

import (
	"context"
	"errors"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host/network"
)

// abandoned reports whether a machine was stopped by a host reboot, or left paused by a server that exited.
func (p *Provider) abandoned(id string) bool {
	stage, err := p.stage(id)
	return err == nil && (stage == paused || stage == hostRebooted)
}

// revive starts an abandoned or stopped machine. Its network must already be set up.
func (p *Provider) revive(ctx context.Context, request *provisionrv1.LaunchRequest) error {
	// Ignore cancellation, which would leave a half-started machine.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), startTimeout)
	defer cancel()
	r, stage, err := p.readRecord(request.GetMachineId())
	if err != nil {
		return err
	}
	if stage == paused {
		return p.unpause(ctx, request.GetMachineId())
	}
	// Without an ID, the cgroup below would be that of all machines.
	if r.Machine.ID == "" {
		return provider.Errorf(provider.Invalid, "the release that launched machine %s did not record its hardware, so it can only be replaced",
			request.GetMachineId())
	}
	n, _, err := p.Networks.Place(request)
	if err != nil {
		return err
	}
	// A leftover process would keep the tap device busy.
	group, err := p.group(r.Machine.ID)
	if err == nil {
		err = errors.Join(group.Destroy(ctx), network.RemoveLink(r.Machine.Link))
	}
	if err != nil {
		return err
	}
	return p.boot(ctx, n, r.Machine)
}

// Restart implements provider.Provider: it presses the machine's reset button.
func (p *Provider) Restart(ctx context.Context, machineID, _ string) error {
	return p.Machines.Restart(ctx, machineID, func(ctx context.Context, _ *provisionrv1.LaunchRequest) error {
		return p.sendCommand(ctx, machineID, "system_reset", nil)
	})
}

// Start implements provider.Starter. A guest that has crashed gets a new QEMU.
func (p *Provider) Start(ctx context.Context, machineID, _ string) error {
	return p.Machines.Start(ctx, machineID, func(ctx context.Context, request *provisionrv1.LaunchRequest) error {
		instance, err := p.instance(ctx, machineID)
		if err != nil {
			return err
		}
		if instance.State != provider.Stopped && !p.abandoned(machineID) {
			return nil // already running or starting
		}
		if request.GetForImage() {
			return provider.Errorf(provider.Invalid, "cannot start machine %s again: a baked image may share its disk", machineID)
		}
		return p.revive(ctx, request)
	})
}
