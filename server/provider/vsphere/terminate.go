package vsphere

import (
	"context"
	"maps"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// terminationTTL is how long a termination is remembered. It is longer than a call of Launch may take.
const terminationTTL = 15 * time.Minute

// recentTerminations records the machines that Terminate was recently called for, so that a concurrent Launch does not clone them
// again.
type recentTerminations struct {
	mu sync.Mutex
	at map[string]time.Time
}

func (e *recentTerminations) add(machineID string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.at == nil {
		e.at = map[string]time.Time{}
	}
	maps.DeleteFunc(e.at, func(_ string, at time.Time) bool { return time.Since(at) > terminationTTL })
	e.at[machineID] = time.Now()
}

func (e *recentTerminations) has(machineID string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.at[machineID]) <= terminationTTL
}

// Terminate implements provider.Provider.
func (p *Provider) Terminate(ctx context.Context, machineID, providerID string) error {
	p.terminated.add(machineID)
	return p.Instances.Terminate(ctx, machineID, providerID)
}

func (p vmAPI) DeleteInstance(ctx context.Context, m *machine, _ bool) error { return p.remove(ctx, m) }

// DeleteLeftovers does nothing, because a machine's resources are all deleted with its VM.
func (vmAPI) DeleteLeftovers(context.Context, string) error { return nil }

// remove destroys a virtual machine, from whatever stage it has reached.
func (p *Provider) remove(ctx context.Context, m *machine) error {
	r := &removal{p: p, vm: m.ref, id: m.id}
	err := repeatUntilDone(ctx, func() (bool, error) { return r.step(ctx) })
	if err != nil && ctx.Err() != nil && r.cloning {
		return unknown("%s has no configuration yet: wait for its clone to end, or delete it in vCenter if there is none", m.name())
	}
	return err
}

// removal is the state of one VM's deletion. Destroying a VM deletes its attached disks, so kept disks, which must outlive the machine,
// are detached first.
type removal struct {
	p       *Provider
	vm      ref
	id      string
	cloning bool
	// triedShutdown is set once the guest has been asked to shut down gracefully.
	triedShutdown bool
}

// step reads the VM and makes the next change: power off, detach disks, or destroy.
func (r *removal) step(ctx context.Context) (done bool, err error) {
	m, err := r.p.inspect(ctx, r.vm, r.id)
	if m == nil || err != nil {
		return err == nil, err
	}
	if why := m.whyUnreachable(); why != "" {
		return false, unknown("%s is %s: bring its host or datastore back, or remove it from the inventory", m.name(), why)
	}
	r.cloning = !m.tagged
	if r.cloning {
		return false, nil
	}
	detach := detachChanges(m)
	hasKeptDisks := m.text(extraPath(keptKey)) != ""
	if m.text("runtime.powerState") != string(types.VirtualMachinePowerStatePoweredOff) {
		return false, r.stop(ctx, m, hasKeptDisks || len(detach) > 0)
	}
	if err := checkKeptDisksSafe(m); hasKeptDisks && err != nil {
		return false, err
	}
	// Reconfigure even if there is nothing to detach. That changes the configuration's version, so that a delayed request to attach a
	// kept disk fails.
	needsFence := hasKeptDisks && m.text(extraPath(stageKey)) != stageEnding
	if len(detach) > 0 || needsFence {
		return false, r.p.reconfigure(ctx, m, detach, map[string]string{stageKey: stageEnding})
	}
	if err := r.p.deleteConsole(ctx, m); err != nil {
		return false, err
	}
	_, err = runTask(ctx, r.p, "destroy "+m.name(), methods.Destroy_Task, &types.Destroy_Task{This: m.ref})
	return err == nil, err
}

// stop powers a VM off. If graceful is set, the first call asks the guest to shut down instead, so that it can flush its disks.
func (r *removal) stop(ctx context.Context, m *machine, graceful bool) error {
	if !graceful || r.triedShutdown {
		_, err := runTask(ctx, r.p, "power off "+m.name(), methods.PowerOffVM_Task, &types.PowerOffVM_Task{This: m.ref})
		return err
	}
	r.triedShutdown = true
	return driver.Guest{
		Machine: m.id, Poll: time.Second, Log: r.p.log,
		Ask: func() error {
			_, err := call(ctx, r.p, "shut down "+m.name(), methods.ShutdownGuest, &types.ShutdownGuest{This: m.ref})
			if hasFault[*types.ToolsUnavailable](err) {
				return provider.Errorf(provider.Invalid, "%w", err)
			}
			return err
		},
		Off: func() (bool, error) {
			current, err := r.p.inspect(ctx, r.vm, r.id)
			return current == nil || !current.poweredOn(), err
		},
	}.ShutDown(ctx)
}

// detachChanges returns the changes that detach all disks outside the VM's directory: kept disks, and any disks that users attached.
func detachChanges(m *machine) (changes []deviceChange) {
	for _, disk := range devicesOf(m.object).disks() {
		if path.Dir(fileOf(disk)) != m.home() {
			changes = append(changes, removeDevice(disk))
		}
	}
	return changes
}

// checkKeptDisksSafe returns an error if detaching might not preserve the VM's kept disks for the slot's next machine.
func checkKeptDisksSafe(m *machine) error {
	all := devicesOf(m.object)
	if len(all) == 0 {
		return unknown("%s shows no devices", m.name())
	}
	if len(get[types.ArrayOfManagedObjectReference](m.object, "rootSnapshot").ManagedObjectReference) > 0 {
		return unknown("%s has snapshots, which may still own its kept disks: delete them", m.name())
	}
	for field := range strings.FieldsSeq(m.text(extraPath(keptKey))) {
		number, _ := provider.ParseDiskName(field)
		disk := all.dataDisk(number)
		name := keptID(m.text(extraPath(provider.TagSlot)), field) + diskSuffix
		// Storage vMotion takes all disks into the machine's directory.
		if disk != nil && (path.Base(fileOf(disk)) != name || path.Dir(fileOf(disk)) == m.home()) {
			return unknown("kept disk %d of %s has moved to %s, and would be lost: detach it, and move it back to %s/%s",
				number, m.name(), fileOf(disk), keptDirectory(m.text(extraPath(provider.TagCluster))), name)
		}
	}
	return nil
}
