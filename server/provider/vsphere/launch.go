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

// launch is one call of Launch.
type launch struct {
	p        *Provider
	site     *site
	request  *provisionrv1.LaunchRequest
	userData []byte
	id, name string

	// vm is the virtual machine, once it is known.
	vm *ref
	// begun says that a clone was asked for or seen. If that vanishes, somebody has deleted it, and this call makes no other.
	begun bool
	// waiting says what for, in case the time runs out.
	waiting string
	result  provider.Instance
}

// Launch implements provider.Provider. Where DHCP gives the address, it returns when the guest has reported it.
func (p *Provider) Launch(ctx context.Context, request provider.LaunchRequest) (provider.Instance, error) {
	if err := request.Check(userDataLimit); err != nil {
		return provider.Instance{}, invalid("%w", err)
	}
	r := request.Request
	s, err := p.siteIf(ctx, func(s *site) bool {
		_, err := s.portGroup(r.GetChoice().GetNetwork())
		return err == nil
	})
	if err != nil {
		return provider.Instance{}, provider.Uncertain(err)
	}
	l := &launch{p: p, site: s, request: r, userData: request.UserData, id: r.GetMachineId()}
	l.name = p.nameOf(r.GetSlot(), l.id)
	err = repeat(ctx, func() (bool, error) { return l.step(ctx) })
	if err != nil && ctx.Err() != nil && l.waiting != "" {
		err = unknown("%s %s: %w", l.name, l.waiting, ctx.Err())
	}
	return l.result, err
}

func (l *launch) step(ctx context.Context) (done bool, err error) {
	if l.p.ended.has(l.id) {
		return false, unknown("machine %s has been terminated", l.id)
	}
	m, err := l.find(ctx)
	switch {
	case err != nil:
		return false, provider.Uncertain(err)
	case m == nil && l.begun:
		return false, unknown("%s has disappeared during its launch", l.name)
	case m == nil:
		l.begun, l.waiting = true, stillCloning
		return false, l.clone(ctx)
	case m.unreachable() != "":
		return false, unknown("%s is %s: check its host and datastore", l.name, m.unreachable())
	case !m.marked:
		l.begun, l.waiting = true, stillCloning
		return false, nil
	}
	l.waiting = ""
	switch attempt, _ := strconv.Atoi(m.text(extra(attemptKey))); {
	case attempt > int(l.request.GetAttempt()):
		return false, unknown("%s belongs to a later attempt", l.name)
	case attempt < int(l.request.GetAttempt()):
		// It has the choice and the token of an attempt that was given up.
		l.begun = false
		return false, provider.Uncertain(l.p.remove(ctx, m))
	}
	l.begun = true
	if m.text(extra(stageKey)) == ending {
		return false, provider.Uncertain(l.p.remove(ctx, m))
	}
	done, err = l.advance(ctx, m)
	if kind := provider.KindOf(err); kind == provider.NoCapacity || kind == provider.QuotaExceeded || kind == provider.Invalid {
		if failed := l.p.remove(ctx, m); failed != nil {
			return false, unknown("a refused launch is left (%s): %w", err.Error(), failed)
		}
	}
	return done, err
}

const stillCloning = "is still being cloned: use a smaller template, or raise safety.bootDeadline"

// find returns the machine or nil. Only the UUID survives a move or a new name, and only the name exists during the clone.
func (l *launch) find(ctx context.Context) (m *machine, err error) {
	if l.vm != nil {
		if m, err = l.p.inspect(ctx, *l.vm, l.id); m != nil || err != nil {
			return m, err
		}
	}
	if l.vm, err = l.p.byUUID(ctx, l.site, l.p.uuidOf(l.id)); err != nil {
		return nil, err
	}
	if l.vm == nil {
		child, err := call(ctx, l.p, "look for "+l.name, methods.FindChild, &types.FindChild{
			This: *l.site.services.SearchIndex, Entity: l.site.folder, Name: l.name,
		})
		if err != nil || child.Returnval == nil {
			return nil, err
		}
		l.vm = child.Returnval
	}
	return l.p.inspect(ctx, *l.vm, l.id)
}

// clone makes the virtual machine with its marks, its size and one network card. DuplicateName counts as a race: the next step adopts it.
func (l *launch) clone(ctx context.Context) error {
	choice := l.request.GetChoice()
	store, err := l.p.datastore(l.site)
	if err != nil {
		return err
	}
	template, err := l.p.template(ctx, l.site, choice.GetImage())
	if err != nil {
		return err
	}
	config, err := l.cloneConfig(template)
	if err != nil {
		return err
	}
	result, err := run(ctx, l.p, "clone "+template.name()+" as "+l.name, methods.CloneVM_Task, &types.CloneVM_Task{
		This: template.ref, Folder: l.site.folder, Name: l.name,
		Spec: types.VirtualMachineCloneSpec{
			Config:   config,
			Location: types.VirtualMachineRelocateSpec{Datastore: &store.ref, Pool: new(poolOf(choice))},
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
	group, err := l.site.portGroup(choice.GetNetwork())
	if err != nil {
		return nil, err
	}
	card, err := l.site.card(group)
	if err != nil {
		return nil, err
	}
	config := &types.VirtualMachineConfigSpec{
		InstanceUuid: l.p.uuidOf(l.id), NumCPUs: int32(choice.GetCpus()), MemoryMB: int64(choice.GetMemoryMib()),
		ExtraConfig: options(map[string]string{
			provider.TagCluster: l.p.cluster, provider.TagMachine: l.id, provider.TagSlot: r.GetSlot(), stageKey: cloned,
			attemptKey: fmt.Sprint(r.GetAttempt()), keptKey: strings.Join(keptNames(r), " "), folderKey: l.site.folder.Value,
		}),
	}
	// Labels become notes. In extraConfig, their keys could change how the host treats the machine.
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
		config.DeviceChange = append(config.DeviceChange, removed(old.(types.BaseVirtualDevice)))
	}
	config.DeviceChange = append(config.DeviceChange, added(card))
	return config, nil
}

// advance makes the next change to a clone of this attempt.
func (l *launch) advance(ctx context.Context, m *machine) (done bool, err error) {
	switch {
	case m.text(extra(stageKey)) == cloned:
		return false, l.configure(ctx, m)
	case !m.poweredOn():
		_, err := run(ctx, l.p, "power on "+l.name, methods.PowerOnVM_Task, &types.PowerOnVM_Task{This: m.ref})
		return false, err
	}
	instance := m.instance()
	if assigned, err := netip.ParseAddr(l.request.GetAddress()); err == nil {
		instance.Address = assigned
	}
	if !instance.Address.IsValid() {
		l.waiting = "reports no address: its port group needs DHCP, and its template open-vm-tools"
		return false, nil
	}
	l.result = instance
	return true, nil
}

// configure gives a clone its disks, and when it has them all, its console and guestinfo. That needs the card's address, which vCenter
// chose during the clone.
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
	entries[stageKey], entries[appendKey] = configured, "Append"
	return l.p.reconfigure(ctx, m, consoleChanges(m), entries)
}

// diskChanges returns what the disks lack. An existing kept disk is attached as it is, and grown by the next step.
func (l *launch) diskChanges(ctx context.Context, m *machine) ([]change, error) {
	all, hardware := devicesOf(m.object), l.request.GetHardware()
	if len(all.disks()) == 0 {
		return nil, unknown("%s shows no disk", l.name)
	}
	root := all.disks()[0]
	changes := grown(root, hardware.GetDiskGib())
	var kept []uint32
	for n, wanted := range hardware.GetDisks() {
		number := uint32(n + 1)
		switch disk := all.dataDisk(number); {
		case disk != nil:
			changes = append(changes, grown(disk, wanted.GetSizeGib())...)
		case slices.Contains(l.request.GetKeptDisks(), number):
			kept = append(kept, number)
		default:
			changes = append(changes, newDisk(root.ControllerKey, number, wanted, ""))
		}
	}
	if len(kept) == 0 {
		return changes, nil
	}
	attachments, err := l.attachKept(ctx, root.ControllerKey, kept)
	return append(changes, attachments...), err
}
