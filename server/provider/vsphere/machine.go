package vsphere

import (
	"context"
	"crypto/sha256"
	"fmt"
	"iter"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// The keys of extraConfig beside the usual tags. A guest can neither read nor change them.
const (
	attemptKey = "provisionr-attempt"
	// keptKey has the [provider.DiskName] of each kept disk, with spaces between them.
	keptKey = "provisionr-kept"
	// stageKey has one of the stages.
	stageKey = "provisionr-stage"
	// folderKey has the ID of the folder that the machine was launched in, which tells the providers of one cluster apart. Machines from
	// 0.4.0 and earlier lack it.
	folderKey = "provisionr-folder"
)

// The stages of a virtual machine.
const cloned, configured, ending = "cloned", "configured", "ending"

// slotInName bounds the slot's part of a name, which may have 80 characters (the API's ManagedEntity.name).
const slotInName = 50

// extra is the path of one entry. All of extraConfig would include the user-data.
func extra(key string) string { return `config.extraConfig["` + key + `"]` }

// listedPaths are the properties that List needs.
func listedPaths() []string {
	return []string{
		"name", uuidPath, "config.template", "runtime.powerState", "runtime.connectionState", "guest.net",
		extra(provider.TagCluster), extra(provider.TagMachine), extra(provider.TagSlot),
	}
}

// uuidOf derives a machine's instance UUID (version 8 of RFC 9562).
func (p *Provider) uuidOf(machineID string) string {
	b := sha256.Sum256([]byte(p.cluster + "/" + machineID))
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

// nameOf derives a machine's name. Its end ties it to the cluster while the virtual machine has no configuration.
func (p *Provider) nameOf(slot, machineID string) string {
	return slot[:min(len(slot), slotInName)] + "_" + machineID + "_" + p.uuidOf(machineID)[:8]
}

// machine is a virtual machine of this cluster.
type machine struct {
	object
	id string
	// marked is false while only the name tells whose it is: during its clone, or if its host cannot read its files.
	marked bool
}

// recognise returns the machine that a virtual machine is, or nil. Copies and templates that people make of one inherit its extraConfig.
func (p *Provider) recognise(o object) *machine {
	named := ""
	if parts := strings.Split(o.name(), "_"); len(parts) == 3 && o.name() == p.nameOf(parts[0], parts[1]) {
		named = parts[1]
	}
	id := o.text(extra(provider.TagMachine))
	tagged := id != "" && o.text(extra(provider.TagCluster)) == p.cluster
	marked := tagged && (id == named || o.text(uuidPath) == p.uuidOf(id))
	switch {
	case o.ref.Type != "VirtualMachine", marked && get[bool](o, "config.template"):
		return nil
	case marked:
		return &machine{o, id, true}
	case named != "":
		return &machine{o, named, false}
	}
	return nil
}

func (m *machine) poweredOn() bool {
	return m.text("runtime.powerState") == string(types.VirtualMachinePowerStatePoweredOn)
}

// unreachable returns why vCenter cannot act on the virtual machine, such as "disconnected" or "orphaned", or "".
func (m *machine) unreachable() string {
	if state := m.text("runtime.connectionState"); state != string(types.VirtualMachineConnectionStateConnected) {
		return state
	}
	return ""
}

// home returns the virtual machine's directory, such as "[datastore] name".
func (m *machine) home() string { return path.Dir(m.text("config.files.vmPathName")) }

func (m *machine) instance() provider.Instance {
	i := provider.Instance{MachineID: m.id, ProviderID: m.ref.Value, State: provider.Stopped}
	switch {
	case m.poweredOn():
		i.State = provider.Running
	case !m.marked && m.unreachable() == "":
		i.State = provider.Starting
	}
	for _, card := range get[types.ArrayOfGuestNicInfo](m.object, "guest.net").GuestNicInfo {
		for _, text := range card.IpAddress {
			// Interfaces that the guest made, such as a bridge for containers, have no device.
			if a, err := netip.ParseAddr(text); err == nil && card.DeviceConfigId > 0 && a.Is4() && a.IsGlobalUnicast() {
				i.Address = a
				return i
			}
		}
	}
	return i
}

// List implements provider.Provider.
func (p *Provider) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return provider.ListAll(func() (all []provider.Instance, err error) {
		s, err := p.site(ctx)
		if err != nil {
			return nil, err
		}
		machines, err := p.machines(ctx, s)
		for _, m := range machines {
			all = append(all, m.instance())
		}
		return all, err
	})
}

// machines returns those in the provider's folder and below it, and those that were moved out of it, with the properties of listedPaths.
func (p *Provider) machines(ctx context.Context, s *site) (all []*machine, err error) {
	objects, err := p.below(ctx, "list the virtual machines", s.folder, types.PropertySpec{Type: "VirtualMachine", PathSet: listedPaths()})
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		if m := p.recognise(o); m != nil {
			all = append(all, m)
		}
	}
	moved, err := p.moved(ctx, s, all)
	return append(all, moved...), err
}

// inspect returns a machine with all that a step needs, or nil if the virtual machine is gone or not that machine.
func (p *Provider) inspect(ctx context.Context, vm ref, machineID string) (*machine, error) {
	o, err := p.read(ctx, "read virtual machine "+vm.Value, vm, append(listedPaths(),
		"config.changeVersion", "config.files.vmPathName", "rootSnapshot", devicesPath,
		extra(attemptKey), extra(keptKey), extra(stageKey))...)
	if is[*types.ManagedObjectNotFound](err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if m := p.recognise(o); m != nil && m.id == machineID {
		return m, nil
	}
	return nil, nil
}

// vmAPI implements driver.InstanceAPI.
type vmAPI struct{ *Provider }

// FindInstances also asks for the instance UUID, which finds a virtual machine that is in no folder, such as one in a vApp.
func (p vmAPI) FindInstances(ctx context.Context, machineID, _ string) (all []driver.Instance[*machine], err error) {
	s, err := p.site(ctx)
	if err != nil {
		return nil, err
	}
	listed, err := p.machines(ctx, s)
	if err != nil {
		return nil, err
	}
	listed = slices.DeleteFunc(listed, func(m *machine) bool { return m.id != machineID })
	for _, m := range listed {
		all = append(all, driver.Instance[*machine]{ID: m.ref.Value, Raw: m})
	}
	found, err := p.byUUID(ctx, s, p.uuidOf(machineID))
	if err != nil || found == nil || slices.ContainsFunc(listed, func(m *machine) bool { return m.ref == *found }) {
		return all, err
	}
	moved, err := p.inspect(ctx, *found, machineID)
	if moved != nil {
		all = append(all, driver.Instance[*machine]{ID: moved.ref.Value, Raw: moved})
	}
	return all, err
}

// reconfigure changes a virtual machine, unless it has changed since it was read.
func (p *Provider) reconfigure(ctx context.Context, m *machine, changes []change, entries map[string]string) error {
	_, err := run(ctx, p, "reconfigure "+m.name(), methods.ReconfigVM_Task, &types.ReconfigVM_Task{
		This: m.ref,
		Spec: types.VirtualMachineConfigSpec{
			ChangeVersion: m.text("config.changeVersion"), DeviceChange: changes, ExtraConfig: options(entries),
		},
	})
	return err
}

func options(entries map[string]string) (all []types.BaseOptionValue) {
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		all = append(all, &types.OptionValue{Key: key, Value: entries[key]})
	}
	return all
}

func (p vmAPI) RestartInstance(ctx context.Context, m *machine) error {
	_, err := run(ctx, p.Provider, "reset "+m.name(), methods.ResetVM_Task, &types.ResetVM_Task{This: m.ref})
	return err
}

// StartInstance also resumes a suspended virtual machine (the API's PowerOnVM_Task).
func (p vmAPI) StartInstance(ctx context.Context, listed *machine) error {
	return repeat(ctx, func() (bool, error) {
		m, err := p.inspect(ctx, listed.ref, listed.id)
		switch {
		case err != nil:
			return false, err
		case m == nil:
			return false, unknown("%s has disappeared", listed.name())
		case m.unreachable() != "":
			return false, unknown("%s is %s: check its host and datastore", m.name(), m.unreachable())
		case m.poweredOn():
			return true, nil
		case m.text(extra(stageKey)) != configured:
			return false, invalid("cannot start %s: its launch or deletion was interrupted, so it may lack its disks", m.name())
		}
		_, err = run(ctx, p.Provider, "power on "+m.name(), methods.PowerOnVM_Task, &types.PowerOnVM_Task{This: m.ref})
		return err == nil, err
	})
}
