package vsphere

import (
	"context"
	"maps"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
)

// vmLocations records which VMs were inside and outside the provider's folder at the time of a search. The values are machine IDs.
type vmLocations struct{ inside, outside map[ref]string }

// movedMachines returns the machines that somebody has moved from the provider's folder to another one of the datacenter. A datacenter may be
// large, so it is searched again only after inventoryTTL, or when a machine has entered or left the folder.
func (p *Provider) movedMachines(ctx context.Context, s *datacenterView, inFolder []*machine) (all []*machine, err error) {
	if s.folder == get[ref](s.datacenter, "vmFolder") {
		return nil, nil // The provider's folder already covers the whole datacenter.
	}
	inside := map[ref]string{}
	for _, m := range inFolder {
		inside[m.ref] = m.id
	}
	current := func(w vmLocations) bool { return maps.Equal(w.inside, inside) }
	known, err := provider.CachedIf(ctx, &p.cache, "moved/"+s.services.About.InstanceUuid, inventoryTTL, current, func() (vmLocations, error) {
		outside, err := p.searchDatacenter(ctx, s)
		maps.DeleteFunc(outside, func(vm ref, _ string) bool { return inside[vm] != "" })
		return vmLocations{inside, outside}, err
	})
	if err != nil {
		return nil, err
	}
	for vm, id := range known.outside {
		m, err := p.inspect(ctx, vm, id)
		if err != nil {
			return nil, err
		}
		if m != nil {
			all = append(all, m)
		}
	}
	return all, nil
}

// searchDatacenter returns the machine IDs of this provider's virtual machines in all folders. It matches by instance UUID, because a
// restored backup in another folder may have both the name and the tags of a machine.
//
// It skips VMs launched by 0.4.0 and earlier, which lack folderKey. A user may have moved such a VM away in order to keep it, and an
// upgrade must not cause it to be deleted as an orphan.
func (p *Provider) searchDatacenter(ctx context.Context, s *datacenterView) (map[ref]string, error) {
	objects, err := p.readTree(ctx, "look for virtual machines in other folders", get[ref](s.datacenter, "vmFolder"), types.PropertySpec{
		Type: "VirtualMachine", PathSet: []string{uuidPath, extraPath(provider.TagMachine), extraPath(folderKey)},
	})
	found := map[ref]string{}
	for _, o := range objects {
		id, origin := o.text(extraPath(provider.TagMachine)), o.text(extraPath(folderKey))
		if o.text(uuidPath) == p.uuidOf(id) && origin == s.folder.Value {
			found[o.ref] = id
		}
	}
	return found, err
}
