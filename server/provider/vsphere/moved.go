package vsphere

import (
	"context"
	"maps"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
)

// whereabouts has the machine IDs of the virtual machines that were inside and outside the provider's folder at one time.
type whereabouts struct{ inside, outside map[ref]string }

// moved returns the machines that somebody has moved from the provider's folder to another one of the datacenter. A datacenter may be
// large, so it is searched again only after siteTTL, or when a machine has entered or left the folder.
func (p *Provider) moved(ctx context.Context, s *site, inFolder []*machine) (all []*machine, err error) {
	if s.folder == get[ref](s.datacenter, "vmFolder") {
		return nil, nil
	}
	inside := map[ref]string{}
	for _, m := range inFolder {
		inside[m.ref] = m.id
	}
	current := func(w whereabouts) bool { return maps.Equal(w.inside, inside) }
	known, err := provider.CachedIf(ctx, &p.cache, "moved/"+s.services.About.InstanceUuid, siteTTL, current, func() (whereabouts, error) {
		outside, err := p.searchDatacenter(ctx, s)
		maps.DeleteFunc(outside, func(vm ref, _ string) bool { return inside[vm] != "" })
		return whereabouts{inside, outside}, err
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

// searchDatacenter returns the machine IDs of this provider's virtual machines in all folders. It goes by the instance UUID, because a
// restored backup in another folder may have both the name and the tags of a machine. It leaves out those from 0.4.0 and earlier: one
// that a person moved away in order to keep it must not turn into an orphan at the upgrade.
func (p *Provider) searchDatacenter(ctx context.Context, s *site) (map[ref]string, error) {
	objects, err := p.below(ctx, "look for virtual machines in other folders", get[ref](s.datacenter, "vmFolder"), types.PropertySpec{
		Type: "VirtualMachine", PathSet: []string{uuidPath, extra(provider.TagMachine), extra(folderKey)},
	})
	found := map[ref]string{}
	for _, o := range objects {
		id, origin := o.text(extra(provider.TagMachine)), o.text(extra(folderKey))
		if o.text(uuidPath) == p.uuidOf(id) && origin == s.folder.Value {
			found[o.ref] = id
		}
	}
	return found, err
}
