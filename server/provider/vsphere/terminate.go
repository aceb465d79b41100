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

// endedFor is longer than a call of Launch may take.
const endedFor = 15 * time.Minute

// endings has the machines that this provider was lately asked to terminate, so that a launch that overlaps does not clone them again.
type endings struct {
	mu sync.Mutex
	at map[string]time.Time
}

func (e *endings) add(machineID string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.at == nil {
		e.at = map[string]time.Time{}
	}
	maps.DeleteFunc(e.at, func(_ string, at time.Time) bool { return time.Since(at) > endedFor })
	e.at[machineID] = time.Now()
}

func (e *endings) has(machineID string) bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return time.Since(e.at[machineID]) <= endedFor
}

// Terminate implements provider.Provider.
func (p *Provider) Terminate(ctx context.Context, machineID, providerID string) error {
	p.ended.add(machineID)
	return p.Instances.Terminate(ctx, machineID, providerID)
}

func (p vmAPI) DeleteInstance(ctx context.Context, m *machine, _ bool) error { return p.remove(ctx, m) }

// DeleteLeftovers has nothing to do: all that a machine has is part of its virtual machine.
func (vmAPI) DeleteLeftovers(context.Context, string) error { return nil }

// remove destroys a virtual machine, from whatever stage it has reached.
func (p *Provider) remove(ctx context.Context, m *machine) error {
	r := &removal{p: p, vm: m.ref, id: m.id}
	err := repeat(ctx, func() (bool, error) { return r.step(ctx) })
	if err != nil && ctx.Err() != nil && r.cloning {
		return unknown("%s has no configuration yet: wait for its clone to end, or delete it in vCenter if there is none", m.name())
	}
	return err
}

// removal is that of one virtual machine.
type removal struct {
	p       *Provider
	vm      ref
	id      string
	cloning bool
	// asked says that the guest has had its time to shut down.
	asked bool
}

func (r *removal) step(ctx context.Context) (done bool, err error) {
	m, err := r.p.inspect(ctx, r.vm, r.id)
	if m == nil || err != nil {
		return err == nil, err
	}
	if why := m.unreachable(); why != "" {
		return false, unknown("%s is %s: bring its host or datastore back, or remove it from the inventory", m.name(), why)
	}
	if r.cloning = !m.marked; r.cloning {
		return false, nil
	}
	detach, keeps := detachments(m), m.text(extra(keptKey)) != ""
	if m.text("runtime.powerState") != string(types.VirtualMachinePowerStatePoweredOff) {
		return false, r.stop(ctx, m, keeps || len(detach) > 0)
	}
	if err := endangered(m); keeps && err != nil {
		return false, err
	}
	// Even with nothing to detach: the new version makes an attachment fail that is still on its way.
	if len(detach) > 0 || keeps && m.text(extra(stageKey)) != ending {
		return false, r.p.reconfigure(ctx, m, detach, map[string]string{stageKey: ending})
	}
	if err := r.p.deleteConsole(ctx, m); err != nil {
		return false, err
	}
	_, err = run(ctx, r.p, "destroy "+m.name(), methods.Destroy_Task, &types.Destroy_Task{This: m.ref})
	return err == nil, err
}

// stop powers a machine off. If it has data that outlives it, its guest may first shut down.
func (r *removal) stop(ctx context.Context, m *machine, gently bool) error {
	if !gently || r.asked {
		_, err := run(ctx, r.p, "power off "+m.name(), methods.PowerOffVM_Task, &types.PowerOffVM_Task{This: m.ref})
		return err
	}
	r.asked = true
	return driver.Guest{
		Machine: m.id, Poll: time.Second, Log: r.p.log,
		Ask: func() error {
			_, err := call(ctx, r.p, "shut down "+m.name(), methods.ShutdownGuest, &types.ShutdownGuest{This: m.ref})
			if is[*types.ToolsUnavailable](err) {
				return provider.Errorf(provider.Invalid, "%w", err)
			}
			return err
		},
		Off: func() (bool, error) {
			now, err := r.p.inspect(ctx, r.vm, r.id)
			return now == nil || !now.poweredOn(), err
		},
	}.ShutDown(ctx)
}

// detachments returns the changes that save all disks outside the machine's directory: the kept ones, and any that others have attached.
func detachments(m *machine) (changes []change) {
	for _, disk := range devicesOf(m.object).disks() {
		if path.Dir(fileOf(disk)) != m.home() {
			changes = append(changes, removed(disk))
		}
	}
	return changes
}

// endangered returns why detaching would not be sure to keep a machine's kept disks for the slot's next machine, or nil.
func endangered(m *machine) error {
	all := devicesOf(m.object)
	if len(all) == 0 {
		return unknown("%s shows no devices", m.name())
	}
	if len(get[types.ArrayOfManagedObjectReference](m.object, "rootSnapshot").ManagedObjectReference) > 0 {
		return unknown("%s has snapshots, which may still own its kept disks: delete them", m.name())
	}
	for field := range strings.FieldsSeq(m.text(extra(keptKey))) {
		number, _ := provider.ParseDiskName(field)
		disk, name := all.dataDisk(number), keptID(m.text(extra(provider.TagSlot)), field)+diskSuffix
		// Storage vMotion takes all disks into the machine's directory.
		if disk != nil && (path.Base(fileOf(disk)) != name || path.Dir(fileOf(disk)) == m.home()) {
			return unknown("kept disk %d of %s has moved to %s, and would be lost: detach it, and move it back to %s/%s",
				number, m.name(), fileOf(disk), keptDirectory(m.text(extra(provider.TagCluster))), name)
		}
	}
	return nil
}
