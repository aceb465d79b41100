package vsphere

import (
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

// keptPattern matches the ID of a kept disk, such as db-1-disk-2, and captures the slot and the [provider.DiskName].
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

// keptListing is a listing of the cluster's datastore directory of kept disks. A kept disk belongs to a slot (a stable identity in a
// pool, such as db-1) and outlives the slot's machines.
type keptListing struct {
	// directory is like "[datastore] provisionr-CLUSTER".
	directory string
	exists    bool
	disks     []keptDisk
}

// keptDisk is a disk file in the driver's form. It has no zone, because machines are only placed in compute clusters that can reach the
// datastore.
type keptDisk = driver.Disk[diskFile]

type diskFile struct {
	path    string
	sizeKiB int64
	// attachedTo is the machine that the disk is attached to, and device is the disk's device there. Both are nil for a detached disk.
	attachedTo *machine
	device     *types.VirtualDisk
}

func (s keptListing) file(id string) string { return s.directory + "/" + id + diskSuffix }

// listKeptDisks returns the kept disks of a slot, or of all slots if slot is "", with the machines that they are attached to.
func (p *Provider) listKeptDisks(ctx context.Context, s *datacenterView, slot string) (keptListing, error) {
	store, err := p.datastore(s)
	if err != nil {
		return keptListing{}, err
	}
	found := keptListing{directory: "[" + store.name() + "] " + keptDirectory(p.cluster)}
	result, err := runTask(ctx, p, "search "+found.directory, methods.SearchDatastore_Task, &types.SearchDatastore_Task{
		This: get[ref](store, "browser"), DatastorePath: found.directory,
		SearchSpec: &types.HostDatastoreBrowserSearchSpec{
			MatchPattern: []string{slot + "*" + diskSuffix}, Details: &types.FileQueryFlags{FileType: true},
			Query: []types.BaseFileQuery{&types.VmDiskFileQuery{Details: &types.VmDiskFileQueryFlags{CapacityKb: true}}},
		},
	})
	if hasFault[*types.FileNotFound](err) {
		return found, nil
	}
	if err != nil {
		return keptListing{}, err
	}
	files, ok := result.(types.HostDatastoreBrowserSearchResults)
	if !ok {
		return keptListing{}, unknown("the search of %s has no result", found.directory)
	}
	found.exists = true
	for _, file := range files.File {
		parts := keptPattern.FindStringSubmatch(strings.TrimSuffix(file.GetFileInfo().Path, diskSuffix))
		inSlot := parts != nil && (slot == "" || parts[1] == slot)
		if info, ok := file.(*types.VmDiskFileInfo); ok && inSlot {
			number, set := provider.ParseDiskName(parts[2])
			found.disks = append(found.disks, keptDisk{
				ID: parts[0], Slot: parts[1], Number: number, Set: set, GiB: uint32(info.CapacityKb << 10 / gib), Kept: true,
				Raw: diskFile{path: found.file(parts[0]), sizeKiB: info.CapacityKb},
			})
		}
	}
	return found, p.findAttachments(ctx, s, found.disks)
}

// findAttachments fills in the machine that each disk is attached to. It inspects only the machines of the disks' slots.
func (p *Provider) findAttachments(ctx context.Context, s *datacenterView, disks []keptDisk) error {
	if len(disks) == 0 {
		return nil
	}
	machines, err := p.machines(ctx, s)
	if err != nil {
		return err
	}
	for _, m := range machines {
		if !slices.ContainsFunc(disks, func(d keptDisk) bool { return d.Slot == m.text(extraPath(provider.TagSlot)) }) {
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
				disks[n].Raw.attachedTo, disks[n].Raw.device = m, attached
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

// keptDiskChanges returns the changes that attach the slot's kept disks, and create any that are missing. An existing disk is never
// overwritten, because vCenter refuses to create a file that exists.
func (l *launch) keptDiskChanges(ctx context.Context, controller int32, numbers []uint32) (changes []deviceChange, err error) {
	listing, err := l.p.listKeptDisks(ctx, l.inventory, l.request.GetSlot())
	if err != nil {
		return nil, err
	}
	existing, err := driver.MatchDisks(l.request, l.vm.Value, listing.disks)
	if err != nil {
		return nil, err
	}
	if !listing.exists {
		_, err := call(ctx, l.p, "create "+listing.directory, methods.MakeDirectory, &types.MakeDirectory{
			This: *l.inventory.services.FileManager, Name: listing.directory, Datacenter: &l.inventory.datacenter.ref,
		})
		if err != nil && !hasFault[*types.FileAlreadyExists](err) {
			return nil, err
		}
	}
	for _, number := range numbers {
		id := keptID(l.request.GetSlot(), provider.DiskName(number, l.request.GetDiskSet()))
		attach := newDisk(controller, number, l.request.GetHardware().GetDisks()[number-1], listing.file(id))
		if disk, exists := existing[number]; exists {
			attach.FileOperation = "" // Use the existing file.
			attach.Device.(*types.VirtualDisk).CapacityInKB = disk.Raw.sizeKiB
		}
		changes = append(changes, attach)
	}
	return changes, nil
}

// diskAPI implements driver.DiskAPI.
type diskAPI struct{ *Provider }

func (p diskAPI) ListDisks(ctx context.Context, slot string) ([]keptDisk, error) {
	s, err := p.cachedInventory(ctx)
	if err != nil {
		return nil, err
	}
	listing, err := p.listKeptDisks(ctx, s, slot)
	return listing.disks, err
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
	if changes := growChanges(d.Raw.device, sizeGiB); len(changes) > 0 {
		return p.reconfigure(ctx, d.Raw.attachedTo, changes, nil)
	}
	return nil
}

func (p diskAPI) DeleteDisk(ctx context.Context, d keptDisk) error {
	s, err := p.cachedInventory(ctx)
	if err != nil {
		return err
	}
	_, err = runTask(ctx, p.Provider, "delete "+d.Raw.path, methods.DeleteVirtualDisk_Task, &types.DeleteVirtualDisk_Task{
		This: *s.services.VirtualDiskManager, Name: d.Raw.path, Datacenter: &s.datacenter.ref,
	})
	if hasFault[*types.FileNotFound](err) {
		return nil
	}
	return err
}
