package vsphere

import (
	"cmp"
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const diskSuffix = ".vmdk"

// keptPattern matches the ID of a kept disk, with its slot and [provider.DiskName].
var keptPattern = regexp.MustCompile(`^([a-z0-9][-a-z0-9]*)-disk-([1-9][0-9]?(?:-v[1-9][0-9]*)?)$`)

func keptID(slot, name string) string { return slot + "-disk-" + name }

// keptNames returns the names of a request's kept disks.
func keptNames(r *provisionrv1.LaunchRequest) (names []string) {
	for _, number := range r.GetKeptDisks() {
		names = append(names, provider.DiskName(number, r.GetDiskSet()))
	}
	return names
}

func keptDirectory(cluster string) string { return "provisionr-" + cluster }

// shelf is the cluster's directory of kept disks.
type shelf struct {
	// directory is like "[datastore] provisionr-CLUSTER".
	directory string
	exists    bool
	disks     []keptDisk
}

// keptDisk has no zone, because only compute clusters with the datastore are offered.
type keptDisk = driver.Disk[diskFile]

type diskFile struct {
	path    string
	sizeKiB int64
	// holder has it attached as device, or is nil.
	holder *machine
	device *types.VirtualDisk
}

func (s shelf) file(id string) string { return s.directory + "/" + id + diskSuffix }

// shelf returns the kept disks of a slot, or all for "", with their holders.
func (p *Provider) shelf(ctx context.Context, s *site, slot string) (shelf, error) {
	store, err := p.datastore(s)
	if err != nil {
		return shelf{}, err
	}
	found := shelf{directory: "[" + store.name() + "] " + keptDirectory(p.cluster)}
	result, err := run(ctx, p, "search "+found.directory, methods.SearchDatastore_Task, &types.SearchDatastore_Task{
		This: get[ref](store, "browser"), DatastorePath: found.directory,
		SearchSpec: &types.HostDatastoreBrowserSearchSpec{
			MatchPattern: []string{slot + "*" + diskSuffix}, Details: &types.FileQueryFlags{FileType: true},
			Query: []types.BaseFileQuery{&types.VmDiskFileQuery{Details: &types.VmDiskFileQueryFlags{CapacityKb: true}}},
		},
	})
	if is[*types.FileNotFound](err) {
		return found, nil
	}
	if err != nil {
		return shelf{}, err
	}
	files, ok := result.(types.HostDatastoreBrowserSearchResults)
	if !ok {
		return shelf{}, unknown("the search of %s has no result", found.directory)
	}
	found.exists = true
	for _, file := range files.File {
		parts := keptPattern.FindStringSubmatch(strings.TrimSuffix(file.GetFileInfo().Path, diskSuffix))
		if info, ok := file.(*types.VmDiskFileInfo); ok && parts != nil && parts[1] == cmp.Or(slot, parts[1]) {
			number, set := provider.ParseDiskName(parts[2])
			found.disks = append(found.disks, keptDisk{
				ID: parts[0], Slot: parts[1], Number: number, Set: set, GiB: uint32(info.CapacityKb << 10 / gib), Kept: true,
				Raw: diskFile{path: found.file(parts[0]), sizeKiB: info.CapacityKb},
			})
		}
	}
	return found, p.findHolders(ctx, s, found.disks)
}

// findHolders looks at the machines of the disks' slots.
func (p *Provider) findHolders(ctx context.Context, s *site, disks []keptDisk) error {
	if len(disks) == 0 {
		return nil
	}
	machines, err := p.machines(ctx, s)
	if err != nil {
		return err
	}
	for _, m := range machines {
		if !slices.ContainsFunc(disks, func(d keptDisk) bool { return d.Slot == m.text(extra(provider.TagSlot)) }) {
			continue
		}
		if m, err = p.inspect(ctx, m.ref, m.id); err != nil {
			return err
		}
		if m == nil {
			continue
		}
		for _, attached := range devicesOf(m.object).disks() {
			if n := slices.IndexFunc(disks, func(d keptDisk) bool { return sameFile(d.Raw.path, fileOf(attached)) }); n >= 0 {
				disks[n].Holder, disks[n].Machine = m.ref.Value, m.id
				disks[n].Raw.holder, disks[n].Raw.device = m, attached
			}
		}
	}
	return nil
}

// sameFile compares only the datastores and the names of two files, because vSAN shows a directory by its UUID.
func sameFile(a, b string) bool {
	storeA, _, _ := strings.Cut(a, "]")
	storeB, _, _ := strings.Cut(b, "]")
	return storeA == storeB && path.Base(a) == path.Base(b)
}

// attachKept returns the changes that attach kept disks of the slot, and create those that are missing. Creating a file that exists fails.
func (l *launch) attachKept(ctx context.Context, controller int32, numbers []uint32) (changes []change, err error) {
	shelf, err := l.p.shelf(ctx, l.site, l.request.GetSlot())
	if err != nil {
		return nil, err
	}
	existing, err := driver.MatchDisks(l.request, l.vm.Value, shelf.disks)
	if err != nil {
		return nil, err
	}
	if !shelf.exists {
		_, err := call(ctx, l.p, "create "+shelf.directory, methods.MakeDirectory, &types.MakeDirectory{
			This: *l.site.services.FileManager, Name: shelf.directory, Datacenter: &l.site.datacenter.ref,
		})
		if err != nil && !is[*types.FileAlreadyExists](err) {
			return nil, err
		}
	}
	for _, number := range numbers {
		id := keptID(l.request.GetSlot(), provider.DiskName(number, l.request.GetDiskSet()))
		attach := newDisk(controller, number, l.request.GetHardware().GetDisks()[number-1], shelf.file(id))
		if disk, exists := existing[number]; exists {
			attach.FileOperation, attach.Device.(*types.VirtualDisk).CapacityInKB = "", disk.Raw.sizeKiB
		}
		changes = append(changes, attach)
	}
	return changes, nil
}

// diskAPI implements driver.DiskAPI.
type diskAPI struct{ *Provider }

func (p diskAPI) ListDisks(ctx context.Context, slot string) ([]keptDisk, error) {
	s, err := p.site(ctx)
	if err != nil {
		return nil, err
	}
	shelf, err := p.shelf(ctx, s, slot)
	return shelf.disks, err
}

func (p diskAPI) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	parts := keptPattern.FindStringSubmatch(id)
	if parts == nil {
		return keptDisk{}, invalid("%q is not the ID of a kept disk, such as db-1-disk-1", id)
	}
	return driver.FindDisk(ctx, p, parts[1], id)
}

func (p diskAPI) GrowDisk(ctx context.Context, d keptDisk, sizeGiB uint32) error {
	if d.Holder == "" {
		return invalid("no machine has disk %s", d.ID)
	}
	if changes := grown(d.Raw.device, sizeGiB); len(changes) > 0 {
		return p.reconfigure(ctx, d.Raw.holder, changes, nil)
	}
	return nil
}

func (p diskAPI) DeleteDisk(ctx context.Context, d keptDisk) error {
	s, err := p.site(ctx)
	if err != nil {
		return err
	}
	_, err = run(ctx, p.Provider, "delete "+d.Raw.path, methods.DeleteVirtualDisk_Task, &types.DeleteVirtualDisk_Task{
		This: *s.services.VirtualDiskManager, Name: d.Raw.path, Datacenter: &s.datacenter.ref,
	})
	if is[*types.FileNotFound](err) {
		return nil
	}
	return err
}
