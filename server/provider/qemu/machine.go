package qemu

import (
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"path/filepath"
	"slices"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/cgroup"
	"github.com/provisionr/provisionr/server/provider/host/files"
	"github.com/provisionr/provisionr/server/provider/host/process"
)

const recordFile = "vm.json"

// record is the content of vm.json.
type record struct {
	Process process.Process
	// Started records that QEMU was instructed to run the machine. The machine may be running even if it is false.
	Started bool
	// Machine is needed for a restart. It is missing in records of older releases.
	Machine machine
}

// launchStage is how far a launch has come.
type launchStage int

const (
	// absent: the machine has never run and can be recreated.
	absent launchStage = iota
	// paused: QEMU exists and is recorded, but may not have been instructed to run.
	paused
	// started: the machine runs.
	started
	// hostRebooted: the host has rebooted since the machine started, and Run will restart it.
	hostRebooted
	// ended: QEMU has exited.
	ended
)

// linkName is the name of a machine's tap. It fits into the 15 characters of an interface's name.
func (p *Provider) linkName(id string) string {
	return "pvt" + host.Digest("tap", p.config.ClusterID, p.config.Name, id)
}

func (p *Provider) group(id string) (cgroup.Group, error) { return cgroup.Of(p.Scope, id) }

// instance reads the state of a machine from its directory. It returns fs.ErrNotExist if there is no such machine.
func (p *Provider) instance(ctx context.Context, id string) (provider.Instance, error) {
	request, err := p.Machines.Request(id)
	if err != nil {
		return provider.Instance{}, err
	}
	instance := provider.Instance{MachineID: id, ProviderID: p.config.Name + "/" + id, State: provider.Stopped}
	if instance.Address, err = netip.ParseAddr(request.GetAddress()); err != nil {
		return instance, nil // partly removed; listed so that Terminate is repeated
	}
	stage, err := p.stage(id)
	if err != nil {
		return provider.Instance{}, err
	}
	switch stage {
	case absent, paused, hostRebooted:
		instance.State = provider.Starting // Launch or Run starts it
	case started:
		instance.State = provider.Running
		if p.crashed(ctx, id) {
			instance.State = provider.Stopped
		}
	}
	return instance, nil
}

// stage reads how far the launch of a machine has come.
func (p *Provider) stage(id string) (launchStage, error) {
	_, stage, err := p.readRecord(id)
	return stage, err
}

// readRecord returns a machine's record and launch stage.
func (p *Provider) readRecord(id string) (r record, stage launchStage, err error) {
	err = files.ReadJSON(filepath.Join(p.Machines.Path(id), recordFile), &r)
	if errors.Is(err, fs.ErrNotExist) {
		return r, absent, nil
	}
	if err != nil {
		return r, absent, err
	}
	if r.Machine.ID == id && r.Process.FromEarlierBoot() && !r.Machine.ForImage {
		return r, hostRebooted, nil
	}
	group, err := p.group(id)
	if err != nil {
		return r, absent, err
	}
	alive, err := r.Process.Alive(group.Dir)
	switch {
	case err != nil:
		return r, absent, err
	case r.Started && alive:
		return r, started, nil
	case alive:
		return r, paused, nil
	default:
		// Even if Started is false, the machine may have run and used its one-time join token.
		return r, ended, nil
	}
}

// crashed reports whether QEMU has stopped the guest permanently. A failed query does not count, since the process still exists.
func (p *Provider) crashed(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	status, err := queryQMP(ctx, p.Machines.Path(id), (*monitor).status)
	// A machine never leaves these states (QEMU QMP reference manual, RunState).
	return err == nil && slices.Contains([]string{"internal-error", "guest-panicked", "shutdown"}, status)
}
