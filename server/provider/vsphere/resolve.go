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
	// poolKey is where Choice.extra has the ID of the resource pool.
	poolKey = "resourcePool"
)

// Resolve implements provider.Provider. It offers one choice for each compute cluster.
func (p *Provider) Resolve(ctx context.Context, w *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	s, err := p.freshSite(ctx)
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
	if _, err := s.card(group); err != nil {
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
	choice := sized(w.GetHardware(), template)
	if offer.Choices, err = p.inZones(s, w.GetPlacement().GetZones(), choice, store, group); err != nil {
		return nil, err
	}
	if network.GetManaged() && len(network.GetDnsServers()) == 0 && network.GetHttpProxy() == "" {
		offer.Warnings = append(offer.Warnings, "machines in a managed network have no resolver, and cannot find package mirrors: "+
			"set dnsServers or httpProxy in Network "+w.GetNetwork().GetMetadata().GetName())
	}
	free := get[types.DatastoreSummary](store, "summary").FreeSpace
	count := int64(w.GetCount())
	if count > 1 { // A launch asks for one more.
		if count, err = p.missing(ctx, s, w); err != nil {
			return nil, err
		}
	}
	switch least, most := space(w, count, choice, template); {
	case least > free:
		return nil, provider.Errorf(provider.QuotaExceeded, "vsphere: %d machines need %d GiB to start, and datastore %s has %d GiB free",
			count, inGiB(least), store.name(), free/gib)
	case most > free:
		offer.Warnings = append(offer.Warnings, fmt.Sprintf(
			"the disks of %d machines can grow to %d GiB, and datastore %s has %d GiB free",
			w.GetCount(), inGiB(most), store.name(), free/gib))
	}
	return offer, nil
}

// sized returns a choice of the template, which also has the defaults of the hardware.
func sized(h *provisionrv1.Hardware, template object) *provisionrv1.Choice {
	memory := cmp.Or(h.GetMemoryMib(), uint32(get[int32](template, "config.hardware.memoryMB")))
	return &provisionrv1.Choice{
		Image: template.text(uuidPath), ImageName: template.name(), Architecture: "amd64", PriceClass: "on-premises",
		Cpus:      cmp.Or(h.GetCpus(), uint32(get[int32](template, "config.hardware.numCPU"))),
		MemoryMib: (memory + 3) &^ 3, // vSphere takes multiples of 4 MiB
	}
}

func poolOf(c *provisionrv1.Choice) ref {
	return ref{Type: "ResourcePool", Value: c.GetExtra()[poolKey]}
}

// inZones returns a copy of the choice for each of the named clusters, or else for all that can run it.
func (p *Provider) inZones(s *site, zones []string, choice *provisionrv1.Choice, store, group object) ([]*provisionrv1.Choice, error) {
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
	unfit := invalid("the account sees no compute cluster in datacenter %s: give it the role Read-only there", s.datacenter.name())
	for n, cluster := range clusters {
		pool, err := p.poolIn(s, cluster, store, group)
		if err != nil && len(zones) > 0 {
			return nil, err
		}
		if err != nil {
			unfit = err
			continue
		}
		c := proto.CloneOf(choice)
		c.Zone, c.Network, c.Extra = cluster.name(), group.ref.Value, map[string]string{poolKey: pool.Value}
		if len(zones) > 0 {
			c.Zone = zones[n]
		}
		choices = append(choices, c)
	}
	if len(choices) == 0 {
		return nil, unfit
	}
	return choices, nil
}

// poolIn returns the provider's resource pool in a cluster, or why the cluster cannot run the machines.
func (p *Provider) poolIn(s *site, cluster, store, group object) (ref, error) {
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
	return s.descend(what, get[ref](cluster, "resourcePool"), p.spec.GetResourcePool())
}

// missing returns how many machines of a wish do not exist yet: all, if that cannot be told.
func (p *Provider) missing(ctx context.Context, s *site, w *provisionrv1.Wish) (int64, error) {
	all, err := p.machines(ctx, s)
	return driver.Missing(w, all, func(m *machine) string {
		slot := m.text(extra(provider.TagSlot))
		return slot[:max(0, strings.LastIndex(slot, "-"))]
	}), err
}

// space returns the bytes that a wish's missing machines need to start, and all of them when their disks are full. Each has a swap file of
// the size of its memory. Kept disks may exist already, so they do not count for the start.
func space(w *provisionrv1.Wish, missing int64, choice *provisionrv1.Choice, template object) (least, most int64) {
	swap := int64(choice.GetMemoryMib()) << 20
	least, most = swap+get[int64](template, "summary.storage.committed"), swap
	for n, disk := range devicesOf(template).disks() {
		size := disk.CapacityInKB << 10
		if n == 0 {
			size = max(size, int64(w.GetHardware().GetDiskGib())*gib)
		}
		most += size
	}
	for _, disk := range w.GetHardware().GetDisks() {
		size := int64(disk.GetSizeGib()) * gib
		most += size
		if !thin(disk) && !disk.GetKeep() {
			least += size
		}
	}
	return least * missing, most * int64(w.GetCount())
}

func inGiB(bytes int64) int64 { return (bytes + gib - 1) / gib }
