package vsphere

import (
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// launch is the state of one call of Launch. A launch repeatedly reads the VM and makes the next change (clone, add disks, write
// guestinfo, power on), so it can resume the work of an interrupted call.
type launch struct {
	p         *Provider
	inventory *datacenterView
	request   *provisionrv1.LaunchRequest
	userData  []byte
	id, name  string

	// vm is the virtual machine, once it is known.
	vm *ref
	// cloneStarted is set once a clone was requested or seen. If the VM then disappears, somebody has deleted it, and this call does
	// not clone again.
	cloneStarted bool
	// waitReason describes what the launch is waiting for, for the error message after a timeout.
	waitReason string
	result     provider.Instance
}

// Launch implements provider.Provider. If the address comes from DHCP, it returns only once the guest has reported the address.
func (p *Provider) Launch(ctx context.Context, request provider.LaunchRequest) (provider.Instance, error) {
	if err := request.Check(userDataLimit); err != nil {
		return provider.Instance{}, invalid("%w", err)
	}
	r := request.Request
	// Reload the cached inventory if it lacks the port group.
	s, err := p.cachedInventoryIf(ctx, func(s *datacenterView) bool {
		_, err := s.portGroup(r.GetChoice().GetNetwork())
		return err == nil
	})
	if err != nil {
		return provider.Instance{}, provider.Uncertain(err)
	}
	l := &launch{p: p, inventory: s, request: r, userData: request.UserData, id: r.GetMachineId()}
	l.name = p.nameOf(r.GetSlot(), l.id)
	err = repeatUntilDone(ctx, func() (bool, error) { return l.step(ctx) })
	if err != nil && ctx.Err() != nil && l.waitReason != "" {
		err = unknown("%s %s: %w", l.name, l.waitReason, ctx.Err())
	}
	return l.result, err
}

func (l *launch) step(ctx context.Context) (done bool, err error) {
	if l.p.terminated.has(l.id) {
		return false, unknown("machine %s has been terminated", l.id)
	}
	m, err := l.find(ctx)
	switch {
	case err != nil:
		return false, provider.Uncertain(err)
	case m == nil && l.cloneStarted:
		return false, unknown("%s has disappeared during its launch", l.name)
	case m == nil:
		l.cloneStarted, l.waitReason = true, stillCloning
		return false, l.clone(ctx)
	case m.whyUnreachable() != "":
		return false, unknown("%s is %s: check its host and datastore", l.name, m.whyUnreachable())
	case !m.tagged:
		l.cloneStarted, l.waitReason = true, stillCloning
		return false, nil
	}
	l.waitReason = ""
	switch attempt, _ := strconv.Atoi(m.text(extraPath(attemptKey))); {
	case attempt > int(l.request.GetAttempt()):
		return false, unknown("%s belongs to a later attempt", l.name)
	case attempt < int(l.request.GetAttempt()):
		// The VM has the configuration and the join token of an abandoned attempt.
		l.cloneStarted = false
		return false, provider.Uncertain(l.p.remove(ctx, m))
	}
	l.cloneStarted = true
	if m.text(extraPath(stageKey)) == stageEnding {
		return false, provider.Uncertain(l.p.remove(ctx, m))
	}
	done, err = l.advance(ctx, m)
	// These kinds promise the caller that no VM exists, so destroy the VM first.
	if kind := provider.KindOf(err); kind == provider.NoCapacity || kind == provider.QuotaExceeded || kind == provider.Invalid {
		if removeErr := l.p.remove(ctx, m); removeErr != nil {
			return false, unknown("a refused launch is left (%s): %w", err.Error(), removeErr)
		}
	}
	return done, err
}

const stillCloning = "is still being cloned: use a smaller template, or raise safety.bootDeadline"

// find returns the machine's VM, or nil. It searches by UUID, which survives a move or rename, and then by name, because a VM has no
// UUID while it is being cloned.
func (l *launch) find(ctx context.Context) (m *machine, err error) {
	if l.vm != nil {
		if m, err = l.p.inspect(ctx, *l.vm, l.id); m != nil || err != nil {
			return m, err
		}
	}
	if l.vm, err = l.p.findByUUID(ctx, l.inventory, l.p.uuidOf(l.id)); err != nil {
		return nil, err
	}
	if l.vm == nil {
		child, err := call(ctx, l.p, "look for "+l.name, methods.FindChild, &types.FindChild{
			This: *l.inventory.services.SearchIndex, Entity: l.inventory.folder, Name: l.name,
		})
		if err != nil || child.Returnval == nil {
			return nil, err
		}
		l.vm = child.Returnval
	}
	return l.p.inspect(ctx, *l.vm, l.id)
}

// clone creates the virtual machine with its extraConfig tags, its size and one network card. A DuplicateName fault is retried as a
// race, and the next step then finds the existing VM.
func (l *launch) clone(ctx context.Context) error {
	choice := l.request.GetChoice()
	store, err := l.p.datastore(l.inventory)
	if err != nil {
		return err
	}
	template, err := l.p.template(ctx, l.inventory, choice.GetImage())
	if err != nil {
		return err
	}
	config, err := l.cloneConfig(template)
	if err != nil {
		return err
	}
	result, err := runTask(ctx, l.p, "clone "+template.name()+" as "+l.name, methods.CloneVM_Task, &types.CloneVM_Task{
		This: template.ref, Folder: l.inventory.folder, Name: l.name,
		Spec: types.VirtualMachineCloneSpec{
			Config:   config,
			Location: types.VirtualMachineRelocateSpec{Datastore: &store.ref, Pool: new(resourcePoolOf(choice))},
		},
	})
	if vm, ok := result.(ref); ok {
		l.vm = &vm
	}
	if gone, ok := faultOf(err).(*types.ManagedObjectNotFound); ok && gone.Obj.Type != "Task" {
		return invalid("cannot clone %s: %s %s no longer exists", template.name(), gone.Obj.Type, gone.Obj.Value)
	}
	return err
}

func (l *launch) cloneConfig(template object) (*types.VirtualMachineConfigSpec, error) {
	r, choice := l.request, l.request.GetChoice()
	if err := checkHardware(r.GetHardware(), template); err != nil {
		return nil, err
	}
	group, err := l.inventory.portGroup(choice.GetNetwork())
	if err != nil {
		return nil, err
	}
	card, err := l.inventory.newNetworkCard(group)
	if err != nil {
		return nil, err
	}
	config := &types.VirtualMachineConfigSpec{
		InstanceUuid: l.p.uuidOf(l.id), NumCPUs: int32(choice.GetCpus()), MemoryMB: int64(choice.GetMemoryMib()),
		ExtraConfig: optionValues(map[string]string{
			provider.TagCluster: l.p.cluster, provider.TagMachine: l.id, provider.TagSlot: r.GetSlot(), stageKey: stageCloned,
			attemptKey: fmt.Sprint(r.GetAttempt()), keptKey: strings.Join(keptNames(r), " "), folderKey: l.inventory.folder.Value,
		}),
	}
	// Labels go into the VM's annotation, because arbitrary keys in extraConfig could change how the host treats the VM.
	tags := provider.MachineTags(r)
	for _, key := range slices.Sorted(maps.Keys(tags)) {
		config.Annotation += key + ": " + tags[key] + "\n"
	}
	if cores := get[int32](template, "config.hardware.numCoresPerSocket"); cores > 1 && config.NumCPUs%cores != 0 {
		config.NumCoresPerSocket = new(int32(1))
	}
	if template.properties["config.vAppConfig"] != nil {
		// With the properties of an OVA, cloud-init would prefer its OVF source to guestinfo.
		config.VAppConfigRemoved = new(true)
	}
	for _, old := range ofType[types.BaseVirtualEthernetCard](devicesOf(template)) {
		config.DeviceChange = append(config.DeviceChange, removeDevice(old.(types.BaseVirtualDevice)))
	}
	config.DeviceChange = append(config.DeviceChange, addDevice(card))
	return config, nil
}

// advance makes the next change to a clone of this attempt.
func (l *launch) advance(ctx context.Context, m *machine) (done bool, err error) {
	switch {
	case m.text(extraPath(stageKey)) == stageCloned:
		return false, l.configure(ctx, m)
	case !m.poweredOn():
		_, err := runTask(ctx, l.p, "power on "+l.name, methods.PowerOnVM_Task, &types.PowerOnVM_Task{This: m.ref})
		return false, err
	}
	instance := m.instance()
	if assigned, err := netip.ParseAddr(l.request.GetAddress()); err == nil {
		instance.Address = assigned
	}
	if !instance.Address.IsValid() {
		l.waitReason = "reports no address: its port group needs DHCP, and its template open-vm-tools"
		return false, nil
	}
	l.result = instance
	return true, nil
}

// configure adds and grows a clone's disks. Once the disks are complete, a further call adds the console and guestinfo. The guestinfo
// cannot be part of the clone request, because it contains the MAC address that vCenter chooses during the clone.
func (l *launch) configure(ctx context.Context, m *machine) error {
	changes, err := l.diskChanges(ctx, m)
	if err != nil {
		return err
	}
	if len(changes) > 0 {
		return l.p.reconfigure(ctx, m, changes, nil)
	}
	cards := ofType[types.BaseVirtualEthernetCard](devicesOf(m.object))
	if len(cards) == 0 {
		return invalid("%s has no network card", l.name)
	}
	entries, err := guestInfo(l.request, l.userData, cards[0].GetVirtualEthernetCard().MacAddress)
	if err != nil {
		return invalid("cannot describe %s to cloud-init: %w", l.name, err)
	}
	entries[stageKey] = stageConfigured
	entries[appendKey] = "Append"
	return l.p.reconfigure(ctx, m, consoleChanges(m), entries)
}

// diskChanges returns the changes that add missing disks and grow disks that are too small. An existing kept disk is attached at its
// current size, and grown by the next step.
func (l *launch) diskChanges(ctx context.Context, m *machine) ([]deviceChange, error) {
	all, hardware := devicesOf(m.object), l.request.GetHardware()
	if len(all.disks()) == 0 {
		return nil, unknown("%s shows no disk", l.name)
	}
	root := all.disks()[0]
	changes := growChanges(root, hardware.GetDiskGib())
	var kept []uint32
	for n, wanted := range hardware.GetDisks() {
		number := uint32(n + 1)
		switch disk := all.dataDisk(number); {
		case disk != nil:
			changes = append(changes, growChanges(disk, wanted.GetSizeGib())...)
		case slices.Contains(l.request.GetKeptDisks(), number):
			kept = append(kept, number)
		default:
			changes = append(changes, newDisk(root.ControllerKey, number, wanted, ""))
		}
	}
	if len(kept) == 0 {
		return changes, nil
	}
	attachments, err := l.keptDiskChanges(ctx, root.ControllerKey, kept)
	return append(changes, attachments...), err
}
