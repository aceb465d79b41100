package vsphere

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/types"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	gib = 1 << 30
	// poolKey is the key in Choice.extra for the ID of the resource pool.
	poolKey = "resourcePool"
)

// Resolve implements provider.Provider. It turns a pool's requirements (a wish) into an offer with one choice for each suitable compute
// cluster, which is what a zone means in vSphere. It also checks the datastore's free space.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	s, err := p.freshInventory(ctx)
	if err != nil {
		return nil, err
	}
	store, err := p.datastore(s)
	if err != nil {
		return nil, err
	}
	network := w.GetNetwork().GetSpec()
	group, err := s.portGroup(network.GetId())
	if err != nil {
		return nil, err
	}
	if _, err := s.newNetworkCard(group); err != nil {
		return nil, err
	}
	offer := &provisionrv1.Offer{}
	template, err := p.templateFor(ctx, s, w, offer)
	if err != nil {
		return nil, err
	}
	if err := checkHardware(w.GetHardware(), template); err != nil {
		return nil, err
	}
	choice := baseChoice(w.GetHardware(), template)
	if offer.Choices, err = p.choicesInZones(s, w.GetPlacement().GetZones(), choice, store, group); err != nil {
		return nil, err
	}
	if network.GetManaged() && len(network.GetDnsServers()) == 0 && network.GetHttpProxy() == "" {
		offer.Warnings = append(offer.Warnings, "machines in a managed network have no resolver, and cannot find package mirrors: "+
			"set dnsServers or httpProxy in Network "+w.GetNetwork().GetMetadata().GetName())
	}
	free := get[types.DatastoreSummary](store, "summary").FreeSpace
	count := int64(w.GetCount())
	if count > 1 { // A launch passes a count of 1, which means one more machine whatever exists.
		if count, err = p.countMissingMachines(ctx, s, w); err != nil {
			return nil, err
		}
	}
	switch initialBytes, maxBytes := spaceNeeded(w, count, choice, template); {
	case initialBytes > free:
		return nil, provider.Errorf(provider.QuotaExceeded, "vsphere: %d machines need %d GiB to start, and datastore %s has %d GiB free",
			count, inGiB(initialBytes), store.name(), free/gib)
	case maxBytes > free:
		offer.Warnings = append(offer.Warnings, fmt.Sprintf(
			"the disks of %d machines can grow to %d GiB, and datastore %s has %d GiB free",
			w.GetCount(), inGiB(maxBytes), store.name(), free/gib))
	}
	return offer, nil
}

// baseChoice returns a choice with the template, CPUs and memory, but no zone. CPUs and memory default to the template's.
func baseChoice(h *provisionrv1.Hardware, template object) *provisionrv1.Choice {
	memory := cmp.Or(h.GetMemoryMib(), uint32(get[int32](template, "config.hardware.memoryMB")))
	return &provisionrv1.Choice{
		Image: template.text(uuidPath), ImageName: template.name(), Architecture: "amd64", PriceClass: "on-premises",
		Cpus:      cmp.Or(h.GetCpus(), uint32(get[int32](template, "config.hardware.numCPU"))),
		MemoryMib: (memory + 3) &^ 3, // vSphere takes multiples of 4 MiB
	}
}

func resourcePoolOf(c *provisionrv1.Choice) ref {
	return ref{Type: "ResourcePool", Value: c.GetExtra()[poolKey]}
}

// choicesInZones returns a copy of choice for each compute cluster in zones. If zones is empty, it uses all compute clusters that have
// the datastore, port group and resource pool.
func (p *Provider) choicesInZones(
	s *datacenterView, zones []string, choice *provisionrv1.Choice, store, group object,
) ([]*provisionrv1.Choice, error) {
	all := s.all("ClusterComputeResource", "ComputeResource")
	clusters := all
	if len(zones) > 0 {
		clusters = nil
	}
	for _, zone := range zones {
		cluster, err := choose("compute cluster", "placement.zones", zone, all, nameAndID)
		if err != nil {
			return nil, err
		}
		clusters = append(clusters, cluster)
	}
	var choices []*provisionrv1.Choice
	noClusterErr := invalid("the account sees no compute cluster in datacenter %s: give it the role Read-only there", s.datacenter.name())
	for n, cluster := range clusters {
		pool, err := p.resourcePoolIn(s, cluster, store, group)
		if err != nil && len(zones) > 0 {
			return nil, err
		}
		if err != nil {
			noClusterErr = err
			continue
		}
		c := proto.CloneOf(choice)
		c.Zone = cluster.name()
		c.Network = group.ref.Value
		c.Extra = map[string]string{poolKey: pool.Value}
		if len(zones) > 0 {
			c.Zone = zones[n]
		}
		choices = append(choices, c)
	}
	if len(choices) == 0 {
		return nil, noClusterErr
	}
	return choices, nil
}

// resourcePoolIn returns the provider's resource pool in a cluster, or why the cluster cannot run the machines.
func (p *Provider) resourcePoolIn(s *datacenterView, cluster, store, group object) (ref, error) {
	has := func(path string, o object) bool {
		return slices.Contains(get[types.ArrayOfManagedObjectReference](cluster, path).ManagedObjectReference, o.ref)
	}
	switch {
	case !has("datastore", store):
		return ref{}, invalid("compute cluster %s does not have datastore %s: change placement.zones or datastore",
			cluster.name(), store.name())
	case !has("network", group):
		return ref{}, invalid("compute cluster %s does not have port group %s: change placement.zones or the Network",
			cluster.name(), group.name())
	}
	what := "resource pool in compute cluster " + cluster.name() + " named"
	return s.findByPath(what, get[ref](cluster, "resourcePool"), p.spec.GetResourcePool())
}

// countMissingMachines returns how many of the machines that w requests do not exist yet. If the folder cannot be listed, it counts all
// as missing.
func (p *Provider) countMissingMachines(ctx context.Context, s *datacenterView, w *provisionrv1.Wish) (int64, error) {
	all, err := p.machines(ctx, s)
	return driver.Missing(w, all, func(m *machine) string {
		slot := m.text(extraPath(provider.TagSlot))
		return slot[:max(0, strings.LastIndex(slot, "-"))] // Slot web-1 is in pool web.
	}), err
}

// spaceNeeded returns the datastore space that the missing machines need in order to start, and the space that all of the pool's
// machines use once their disks are full. Both include a swap file per machine, of the size of its memory. Kept disks are left out of
// initialBytes, because they may already exist.
func spaceNeeded(w *provisionrv1.Wish, missing int64, choice *provisionrv1.Choice, template object) (initialBytes, maxBytes int64) {
	swap := int64(choice.GetMemoryMib()) << 20
	initialBytes = swap + get[int64](template, "summary.storage.committed")
	maxBytes = swap
	for n, disk := range devicesOf(template).disks() {
		size := disk.CapacityInKB << 10
		if n == 0 {
			size = max(size, int64(w.GetHardware().GetDiskGib())*gib)
		}
		maxBytes += size
	}
	for _, disk := range w.GetHardware().GetDisks() {
		size := int64(disk.GetSizeGib()) * gib
		maxBytes += size
		if !isThin(disk) && !disk.GetKeep() {
			initialBytes += size
		}
	}
	return initialBytes * missing, maxBytes * int64(w.GetCount())
}

func inGiB(bytes int64) int64 { return (bytes + gib - 1) / gib }
