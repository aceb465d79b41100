package vsphere

import (
	"fmt"
	"slices"
	"testing"

	vim "github.com/vmware/govmomi/object"
	"github.com/vmware/govmomi/simulator"
	"github.com/vmware/govmomi/vim25"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/vspheretest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

func TestConformance(t *testing.T) {
	const noGroups = "vSphere has no firewall groups without NSX"
	skipped := map[providertest.Case]string{
		providertest.ResolveType: "vSphere has no machine types", providertest.ResolveSpot: "vSphere has no spot capacity",
		providertest.FirewallConverges: noGroups, providertest.FirewallPlan: noGroups, providertest.FirewallDelete: noGroups,
		providertest.FirewallLost: noGroups,
	}
	for _, c := range providertest.Images() {
		skipped[c] = "it bakes no images"
	}
	if !depth.Full() {
		for _, slow := range []providertest.Case{
			providertest.KeptDiskFaults, providertest.CancelAtEachCall, providertest.FailAtEachCall, providertest.CutOffLaunch,
			providertest.Pagination, providertest.BrokenList, providertest.PartialBatch, providertest.DuplicatesPruned, providertest.SendsChoice,
		} {
			skipped[slow] = "it needs many machines, so it runs only with TEST_DEPTH=full"
		}
	}
	providertest.RunVirtual(t, func(t *testing.T) providertest.Config {
		l := newLab(t)
		return providertest.Config{
			Name: "vsphere", Network: testNetwork(false), Many: listPage + 10, Cloud: l.controls(), Without: skipped,
			New: func(_ *testing.T, cluster string) provider.Provider { return l.provider(cluster, vspheretest.Getenv) },
			Typos: []providertest.Typo{
				{Name: "a template", Change: func(w *provisionrv1.Wish) { w.Image = &provisionrv1.Image{Name: "bsae"} }, Nearest: "base"},
				{Name: "a port group", Change: func(w *provisionrv1.Wish) { w.Network.Spec.Id = "VM network" }, Nearest: "VM Network"},
				{Name: "a cluster", Nearest: vspheretest.Cluster, Change: func(w *provisionrv1.Wish) {
					w.Placement = &provisionrv1.Placement{Zones: []string{"dc0_c0"}}
				}},
			},
		}
	})
}

// controls returns the hooks with which the conformance suite manipulates and inspects the simulator.
func (l *lab) controls() providertest.Controls {
	c := l.gate.Controls()
	c.Capacity = func(_ *testing.T, more int) {
		l.Inject("PowerOnVM_Task", &types.InsufficientMemoryResourcesFault{}, more, 0)
	}
	c.Quota = func(_ *testing.T, more int) {
		l.withDatastore(func(d *simulator.Datastore) { d.Summary.FreeSpace = int64(more) * (vspheretest.TemplateMiB + 1) << 20 })
		l.Inject("CloneVM_Task", &types.NoDiskSpace{}, more, 0)
	}
	c.Fill, c.Sent = l.addVMs, l.launchedChoice
	// An interrupted launch leaves a powered-off VM. The same hook makes a duplicate, because each VM is created in a new folder, where
	// the name is free.
	c.Leftover = func(_ *testing.T, cluster, id string) {
		l.createVMInNewFolder(l.provider(cluster, nil).nameOf("pt-0", id), ownerTags(cluster, id))
	}
	c.Duplicate = c.Leftover
	c.Restarts = func(id string) int { return l.machine(id).Resets }
	c.PowerOff = func(t *testing.T, cluster, id string) {
		m, err := l.provider(cluster, vspheretest.Getenv).InstanceOf(t.Context(), id, "")
		l.must(err)
		l.Admin(t, func(c *vim25.Client, _ *simulator.Registry) error {
			_, err := vim.NewVirtualMachine(c, m.ref).PowerOff(t.Context())
			return err
		})
	}
	c.NoCredentials = func(_ *testing.T, cluster string) provider.Provider {
		return l.provider(cluster, func(string) string { return "" })
	}
	c.WrongCredentials = func(_ *testing.T, cluster string) provider.Provider {
		return l.provider(cluster, func(string) string { return "wrong-secret" })
	}
	c.Secrets = []string{vspheretest.Password, "wrong-secret"}
	return c
}

// createVMInNewFolder creates a virtual machine as a user might. The new folder is named after l.lastID: f1, f2 and so on.
func (l *lab) createVMInNewFolder(name string, entries []types.BaseOptionValue) {
	l.lastID++
	l.Admin(l.t, func(c *vim25.Client, objects *simulator.Registry) error {
		top := vim.NewFolder(c, objects.Any("Datacenter").(*simulator.Datacenter).VmFolder)
		folder, err := top.CreateFolder(l.t.Context(), fmt.Sprint("f", l.lastID))
		if err == nil {
			_, err = folder.CreateVM(l.t.Context(), types.VirtualMachineConfigSpec{
				Name: name, ExtraConfig: entries, Files: &types.VirtualMachineFileInfo{VmPathName: "[" + vspheretest.Datastore + "]"},
			}, vim.NewResourcePool(c, objects.Any("ResourcePool").Reference()), nil)
		}
		return err
	})
}

// addVMs inserts n VMs directly into the simulator. It returns their machine IDs and a function that removes them.
func (l *lab) addVMs(t *testing.T, cluster string, n int) (ids []string, removeAll func()) {
	var folder *simulator.Folder
	var before []ref
	p := l.provider(cluster, nil)
	l.Admin(t, func(_ *vim25.Client, objects *simulator.Registry) error {
		folder = objects.Get(objects.Any("Datacenter").(*simulator.Datacenter).VmFolder).(*simulator.Folder)
		before = slices.Clone(folder.ChildEntity)
		for k := range n {
			id := fmt.Sprint("m-", k)
			vm := &simulator.VirtualMachine{}
			vm.Name = p.nameOf("pt-0", id)
			vm.Config = &types.VirtualMachineConfigInfo{ExtraConfig: ownerTags(cluster, id)}
			ids = append(ids, id)
			folder.ChildEntity = append(folder.ChildEntity, objects.Put(vm).Reference())
		}
		return nil
	})
	return ids, func() {
		l.Admin(t, func(*vim25.Client, *simulator.Registry) error {
			folder.ChildEntity = before
			return nil
		})
	}
}

// launchedChoice reads back from the simulator the template, zone and network that a machine was launched with.
func (l *lab) launchedChoice(t *testing.T, id string) *provisionrv1.Choice {
	m, sent := l.machine(id), &provisionrv1.Choice{}
	l.Admin(t, func(_ *vim25.Client, objects *simulator.Registry) error {
		sent.Image = objects.Get(m.Clone.This).(*simulator.VirtualMachine).Config.InstanceUuid
		pool := objects.Get(*m.Clone.Spec.Location.Pool).(*simulator.ResourcePool)
		sent.Zone = objects.Get(pool.Owner).(*simulator.ClusterComputeResource).Name
		sent.Network = objects.Get(m.Ref).(*simulator.VirtualMachine).Network[0].Value
		return nil
	})
	return sent
}
