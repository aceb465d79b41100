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

// The extraConfig keys that are used in addition to the tags of package provider. A guest can neither read nor change them.
const (
	attemptKey = "provisionr-attempt"
	// keptKey lists the [provider.DiskName] of each kept disk (a disk that outlives the machine), separated by spaces.
	keptKey = "provisionr-kept"
	// stageKey records how far the launch or deletion has progressed.
	stageKey = "provisionr-stage"
	// folderKey records the ID of the folder that the machine was launched in, which distinguishes several providers of one cluster.
	// Machines launched by 0.4.0 and earlier lack it.
	folderKey = "provisionr-folder"
)

// The values of stageKey: just cloned, ready to power on, and being deleted.
const stageCloned, stageConfigured, stageEnding = "cloned", "configured", "ending"

// maxSlotInName limits the slot's part of a VM name, which may have 80 characters in total (the API's ManagedEntity.name).
const maxSlotInName = 50

// extraPath returns the property path of one extraConfig entry. Entries are read individually, because the whole extraConfig includes
// the user-data.
func extraPath(key string) string { return `config.extraConfig["` + key + `"]` }

// listedPaths are the properties that List needs.
func listedPaths() []string {
	return []string{
		"name", uuidPath, "config.template", "runtime.powerState", "runtime.connectionState", "guest.net",
		extraPath(provider.TagCluster), extraPath(provider.TagMachine), extraPath(provider.TagSlot),
	}
}

// uuidOf derives a machine's instance UUID (version 8 of RFC 9562).
func (p *Provider) uuidOf(machineID string) string {
	b := sha256.Sum256([]byte(p.cluster + "/" + machineID))
	b[6], b[8] = b[6]&0x0f|0x80, b[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:16])
}

// nameOf derives a machine's VM name. The hash at the end identifies the cluster while the VM has no configuration yet.
func (p *Provider) nameOf(slot, machineID string) string {
	return slot[:min(len(slot), maxSlotInName)] + "_" + machineID + "_" + p.uuidOf(machineID)[:8]
}

// machine is a virtual machine of this cluster.
type machine struct {
	object
	id string
	// tagged is false if the VM was recognised only by its name: while it is being cloned, or if its host cannot read its files.
	tagged bool
}

// recognise returns o as a machine of this cluster, or nil if it is not one. The tags in extraConfig are not enough, because copies and
// templates that users make inherit them; the derived name or UUID must match too.
func (p *Provider) recognise(o object) *machine {
	idInName := ""
	if parts := strings.Split(o.name(), "_"); len(parts) == 3 && o.name() == p.nameOf(parts[0], parts[1]) {
		idInName = parts[1]
	}
	id := o.text(extraPath(provider.TagMachine))
	hasTags := id != "" && o.text(extraPath(provider.TagCluster)) == p.cluster
	isOurs := hasTags && (id == idInName || o.text(uuidPath) == p.uuidOf(id))
	switch {
	case o.ref.Type != "VirtualMachine", isOurs && get[bool](o, "config.template"):
		return nil
	case isOurs:
		return &machine{o, id, true}
	case idInName != "":
		return &machine{o, idInName, false}
	}
	return nil
}

func (m *machine) poweredOn() bool {
	return m.text("runtime.powerState") == string(types.VirtualMachinePowerStatePoweredOn)
}

// whyUnreachable returns why vCenter cannot act on the virtual machine, such as "disconnected" or "orphaned", or "".
func (m *machine) whyUnreachable() string {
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
	// A reachable VM without tags is still being cloned.
	case !m.tagged && m.whyUnreachable() == "":
		i.State = provider.Starting
	}
	for _, card := range get[types.ArrayOfGuestNicInfo](m.object, "guest.net").GuestNicInfo {
		for _, text := range card.IpAddress {
			// Skip interfaces that the guest created, such as a bridge for containers, which have no virtual device.
			hasDevice := card.DeviceConfigId > 0
			a, err := netip.ParseAddr(text)
			usable := err == nil && a.Is4() && a.IsGlobalUnicast()
			if hasDevice && usable {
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
		s, err := p.cachedInventory(ctx)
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

// machines returns the cluster's VMs in or below the provider's folder, and the VMs that were moved out of it, with the properties of
// listedPaths.
func (p *Provider) machines(ctx context.Context, s *datacenterView) (all []*machine, err error) {
	objects, err := p.readTree(ctx, "list the virtual machines", s.folder, types.PropertySpec{Type: "VirtualMachine", PathSet: listedPaths()})
	if err != nil {
		return nil, err
	}
	for _, o := range objects {
		if m := p.recognise(o); m != nil {
			all = append(all, m)
		}
	}
	moved, err := p.movedMachines(ctx, s, all)
	return append(all, moved...), err
}

// inspect reads a VM with all the properties needed to launch or delete it. It returns nil if the VM is gone or is not the given
// machine.
func (p *Provider) inspect(ctx context.Context, vm ref, machineID string) (*machine, error) {
	o, err := p.read(ctx, "read virtual machine "+vm.Value, vm, append(listedPaths(),
		"config.changeVersion", "config.files.vmPathName", "rootSnapshot", devicesPath,
		extraPath(attemptKey), extraPath(keptKey), extraPath(stageKey))...)
	if hasFault[*types.ManagedObjectNotFound](err) {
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

// FindInstances returns a machine's VMs. Besides listing folders, it searches by instance UUID, which finds a VM that is in no folder,
// such as a VM in a vApp.
func (p vmAPI) FindInstances(ctx context.Context, machineID, _ string) (all []driver.Instance[*machine], err error) {
	s, err := p.cachedInventory(ctx)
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
	found, err := p.findByUUID(ctx, s, p.uuidOf(machineID))
	// There is nothing to add if the search failed, found no VM, or found a VM that is already listed.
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
func (p *Provider) reconfigure(ctx context.Context, m *machine, changes []deviceChange, entries map[string]string) error {
	_, err := runTask(ctx, p, "reconfigure "+m.name(), methods.ReconfigVM_Task, &types.ReconfigVM_Task{
		This: m.ref,
		Spec: types.VirtualMachineConfigSpec{
			ChangeVersion: m.text("config.changeVersion"), DeviceChange: changes, ExtraConfig: optionValues(entries),
		},
	})
	return err
}

func optionValues(entries map[string]string) (all []types.BaseOptionValue) {
	for _, key := range slices.Sorted(maps.Keys(entries)) {
		all = append(all, &types.OptionValue{Key: key, Value: entries[key]})
	}
	return all
}

func (p vmAPI) RestartInstance(ctx context.Context, m *machine) error {
	_, err := runTask(ctx, p.Provider, "reset "+m.name(), methods.ResetVM_Task, &types.ResetVM_Task{This: m.ref})
	return err
}

// StartInstance powers a VM on, or resumes it if it is suspended (the API's PowerOnVM_Task does both).
func (p vmAPI) StartInstance(ctx context.Context, listed *machine) error {
	return repeatUntilDone(ctx, func() (bool, error) {
		m, err := p.inspect(ctx, listed.ref, listed.id)
		switch {
		case err != nil:
			return false, err
		case m == nil:
			return false, unknown("%s has disappeared", listed.name())
		case m.whyUnreachable() != "":
			return false, unknown("%s is %s: check its host and datastore", m.name(), m.whyUnreachable())
		case m.poweredOn():
			return true, nil
		case m.text(extraPath(stageKey)) != stageConfigured:
			return false, invalid("cannot start %s: its launch or deletion was interrupted, so it may lack its disks", m.name())
		}
		_, err = runTask(ctx, p.Provider, "power on "+m.name(), methods.PowerOnVM_Task, &types.PowerOnVM_Task{This: m.ref})
		return err == nil, err
	})
}
