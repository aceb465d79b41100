package vsphere

import (
	"cmp"
	"context"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/server/provider"
)

// inventoryTTL is how long the inventory is cached.
const inventoryTTL = 5 * time.Minute

// datacenterView is a snapshot of the inventory of the provider's datacenter: its folders, compute clusters, resource pools, datastores
// and networks, but not its virtual machines.
type datacenterView struct {
	services   types.ServiceContent
	datacenter object
	// datacenterPath is its path from the root folder.
	datacenterPath string
	// folder is the VM folder that machines are launched in.
	folder ref
	inventory
}

type inventory map[ref]object

// cachedInventory returns the datacenter's inventory, which may be up to inventoryTTL old.
func (p *Provider) cachedInventory(ctx context.Context) (*datacenterView, error) {
	return p.cachedInventoryIf(ctx, func(*datacenterView) bool { return true })
}

// freshInventory reloads the datacenter's inventory.
func (p *Provider) freshInventory(ctx context.Context) (*datacenterView, error) {
	return p.cachedInventoryIf(ctx, func(*datacenterView) bool { return false })
}

// cachedInventoryIf returns the cached inventory if it has not expired and usable accepts it, and otherwise reloads it.
func (p *Provider) cachedInventoryIf(ctx context.Context, usable func(*datacenterView) bool) (*datacenterView, error) {
	s, err := p.api.open(ctx, nil)
	if err != nil {
		return nil, err
	}
	// Key the cache by the vCenter's UUID, because object IDs are only unique within one vCenter.
	return provider.CachedIf(ctx, &p.cache, s.ServiceContent.About.InstanceUuid, inventoryTTL, usable, func() (*datacenterView, error) {
		return p.loadInventory(ctx, s.ServiceContent)
	})
}

func (p *Provider) loadInventory(ctx context.Context, services types.ServiceContent) (*datacenterView, error) {
	s := &datacenterView{services: services, inventory: inventory{}}
	datacenters := entitySpec("Datacenter", "vmFolder")
	top, err := p.readTree(ctx, "list the datacenters", services.RootFolder, datacenters)
	if err != nil {
		return nil, err
	}
	s.add(top)
	s.datacenter, err = choose("datacenter", "datacenter", p.spec.GetDatacenter(), s.all("Datacenter"), func(o object) []string {
		return []string{s.path(o, services.RootFolder), o.name(), o.ref.Value}
	})
	if err != nil {
		return nil, err
	}
	s.datacenterPath = s.path(s.datacenter, services.RootFolder)
	inside, err := p.readTree(ctx, "read datacenter "+s.datacenter.name(), s.datacenter.ref, datacenters,
		entitySpec("ComputeResource", "resourcePool", "datastore", "network"), entitySpec("ResourcePool"),
		entitySpec("Datastore", "summary", "browser"),
		entitySpec("Network"), entitySpec("OpaqueNetwork", "summary"), entitySpec("DistributedVirtualSwitch", "uuid"),
		entitySpec("DistributedVirtualPortgroup", "key", "config.distributedVirtualSwitch", "config.uplink"))
	if err != nil {
		return nil, err
	}
	s.add(inside)
	s.folder, err = s.findByPath("folder", get[ref](s.datacenter, "vmFolder"), p.spec.GetFolder())
	return s, err
}

func (in inventory) add(objects []object) {
	for _, o := range objects {
		in[o.ref] = o
	}
}

// all returns the objects of the given types, sorted by name.
func (in inventory) all(kinds ...string) []object {
	var all []object
	for _, o := range in {
		if slices.Contains(kinds, o.ref.Type) {
			all = append(all, o)
		}
	}
	slices.SortFunc(all, func(a, b object) int {
		return cmp.Or(cmp.Compare(a.name(), b.name()), cmp.Compare(a.ref.Value, b.ref.Value))
	})
	return all
}

// path returns the path of an object below top, or "" if it is not there.
func (in inventory) path(o object, top ref) string {
	names := o.name()
	for get[ref](o, "parent") != top {
		var ok bool
		if o, ok = in[get[ref](o, "parent")]; !ok {
			return ""
		}
		names = path.Join(o.name(), names)
	}
	return names
}

// findByPath returns the folder or resource pool at the path wanted below top, or top itself if the path is empty.
func (in inventory) findByPath(what string, top ref, wanted string) (ref, error) {
	if wanted = strings.Trim(wanted, "/"); wanted == "" {
		return top, nil
	}
	found, err := provider.Find(what, wanted, in.all(top.Type), func(o object) []string { return []string{in.path(o, top)} })
	if err != nil {
		return ref{}, invalid("%w", err)
	}
	return found.ref, nil
}

// datastore returns the provider's datastore. It is looked up on demand, so that machines can be listed and terminated even if it is
// missing.
func (p *Provider) datastore(s *datacenterView) (object, error) {
	return choose("datastore", "datastore", p.spec.GetDatastore(), s.all("Datastore"), nameAndID)
}

func nameAndID(o object) []string { return []string{o.name(), o.ref.Value} }

// choose returns the object named wanted, or the only object if wanted is empty. For error messages, what is the kind of object and
// setting is the manifest field that selects it.
func choose(what, setting, wanted string, all []object, names func(object) []string) (object, error) {
	switch {
	case wanted != "":
		found, err := provider.Find(what, wanted, all, names)
		if err != nil {
			return found, invalid("%w", err)
		}
		return found, nil
	case len(all) == 0:
		return object{}, invalid("the account sees no %s: give it the role Read-only there", what)
	case len(all) > 1:
		return object{}, invalid("there is more than one %s: set %s to one of %s", what, setting, formatNames(all))
	}
	return all[0], nil
}

// formatNames returns the names of the first few objects as a comma-separated list.
func formatNames(all []object) string {
	var names []string
	for _, o := range all[:min(len(all), text.MaxNamed)] {
		names = append(names, o.name())
	}
	if len(all) > len(names) {
		names = append(names, "and more")
	}
	return strings.Join(names, ", ")
}
