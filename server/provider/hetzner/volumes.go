package hetzner

import (
	"cmp"
	"context"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// The size range of a volume (API reference, "Create a Volume"), and the most volumes per server (Hetzner Docs, "Volumes", limits).
	smallestVolume, largestVolume = 10, 10240
	maxVolumes                    = 16
	// sweepEvery is the interval between searches for leftover volumes. It is multiplied by the number of pages of volumes.
	sweepEvery = 5 * time.Minute
)

type keptVolume = driver.Disk[schema.Volume]

// volumeAPI implements driver.DiskAPI. It manages kept volumes, which belong to a slot (a stable identity in a pool, such as web-1) and
// outlive the slot's machines.
type volumeAPI struct{ *Provider }

func (p *Provider) volumes(ctx context.Context, with labels) ([]schema.Volume, error) {
	return listOwned(ctx, p, "volumes", with, func(v schema.Volume) (int64, labels) { return v.ID, v.Labels })
}

func (p *Provider) diskOf(v schema.Volume) keptVolume {
	d := keptVolume{ID: idText(v.ID), Slot: v.Labels[provider.TagSlot], GiB: uint32(v.Size), Zone: v.Location.Name, Raw: v}
	d.Kept = p.owns(v.Labels) && v.Labels[provider.TagDisk] != "" && v.Labels[provider.TagMachine] == ""
	d.Number, d.Set = provider.ParseDiskName(v.Labels[provider.TagDisk])
	if v.Server != nil {
		d.Holder = holderName(*v.Server)
	}
	return d
}

// holderName returns the value of driver.Disk.Holder for a volume that is attached to the server.
func holderName(server int64) string { return "server " + idText(server) }

// keptVolumes returns the kept volumes of a slot, or of all slots if slot is "". It does not fill in their Machine field.
func (p *Provider) keptVolumes(ctx context.Context, slot string) (all []keptVolume, err error) {
	volumes, err := p.volumes(ctx, labels{provider.TagSlot: slot, provider.TagDisk: ""})
	for _, v := range volumes {
		all = append(all, p.diskOf(v))
	}
	return all, err
}

// keptVolumesFor returns the kept volumes of a launch's slot. It makes no API call if the launch has no kept disks.
func (p *Provider) keptVolumesFor(ctx context.Context, r *provisionrv1.LaunchRequest) ([]keptVolume, error) {
	if len(r.GetKeptDisks()) == 0 {
		return nil, nil
	}
	return p.keptVolumes(ctx, r.GetSlot())
}

// inheritVolumes returns the existing kept volumes that a new server gets, sorted by disk number. It grows any that are too small.
func (p *Provider) inheritVolumes(ctx context.Context, r *provisionrv1.LaunchRequest) ([]keptVolume, error) {
	listed, err := p.keptVolumesFor(ctx, r)
	if err != nil {
		return nil, err
	}
	found, err := driver.InheritDisks(ctx, volumeAPI{p}, r, listed)
	return slices.SortedFunc(maps.Values(found), func(a, b keptVolume) int { return cmp.Compare(a.Number, b.Number) }), err
}

func volumeSize(r *provisionrv1.LaunchRequest, number uint32) int {
	return max(smallestVolume, int(r.GetHardware().GetDisks()[number-1].GetSizeGib()))
}

// attachVolumes creates and attaches the volumes that a server still lacks. It creates them in order, because the agent derives disk
// numbers from the order of their IDs: see VolumesPath in package cloudinit.
func (p *Provider) attachVolumes(ctx context.Context, r *provisionrv1.LaunchRequest, server *schema.Server) error {
	disks := len(r.GetHardware().GetDisks())
	listed, err := p.keptVolumesFor(ctx, r)
	if err != nil {
		return err
	}
	kept, err := driver.MatchDisks(r, holderName(server.ID), listed)
	if err != nil {
		return err
	}
	existing := map[string]schema.Volume{}
	for _, v := range kept {
		existing[p.volumeName(r, v.Number)] = v.Raw // Use the expected name, because the volume may have been renamed.
	}
	if disks > len(r.GetKeptDisks()) {
		own, err := p.volumes(ctx, labels{provider.TagMachine: r.GetMachineId()})
		if err != nil {
			return err
		}
		for _, v := range own {
			existing[v.Name] = v
		}
	}
	for number := uint32(1); int(number) <= disks; number++ {
		name, tags := p.volumeName(r, number), provider.MachineTags(r)
		if slices.Contains(r.GetKeptDisks(), number) {
			tags = provider.KeptDiskTags(r, number)
		}
		switch v, ok := existing[name]; {
		case !ok:
			err = p.postAndWait(ctx, "/volumes", schema.VolumeCreateRequest{
				Name: name, Size: volumeSize(r, number), Server: &server.ID, Labels: p.labelsOf(tags), Automount: new(false),
			})
		case v.Server == nil:
			err = p.postAndWait(ctx, pathOf("volumes", v.ID)+"/actions/attach",
				schema.VolumeActionAttachVolumeRequest{Server: server.ID, Automount: new(false)})
		case *v.Server != server.ID:
			err = provider.Errorf(provider.Held, "hetzner: volume %s is attached to server %d", v.Name, *v.Server)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// DeleteLeftovers deletes the volumes that a machine does not keep. Its server must be gone.
func (p serverAPI) DeleteLeftovers(ctx context.Context, machineID string) error {
	own, err := p.volumes(ctx, labels{provider.TagMachine: machineID})
	if err != nil {
		return err
	}
	for _, v := range own {
		if v.Server != nil {
			return unknown("volume %s is still attached to server %d", v.Name, *v.Server)
		}
		if _, err := p.call(ctx, http.MethodDelete, pathOf("volumes", v.ID), nil, nil); ignoreNotFound(err) != nil {
			return err
		}
	}
	p.leftovers.Forget(machineID)
	return nil
}

// leftoverVolumes returns an instance for each detached volume that should have been deleted with its machine. The result is cached,
// for longer if there are more pages to list.
func (p *Provider) leftoverVolumes(ctx context.Context) ([]provider.Instance, error) {
	return p.leftovers.Leftovers(func() (left []provider.Instance, valid time.Duration, err error) {
		volumes, err := p.volumes(ctx, labels{provider.TagMachine: ""})
		for _, v := range volumes {
			if v.Server == nil {
				left = append(left, provider.Instance{MachineID: v.Labels[provider.TagMachine], ProviderID: "volume-" + idText(v.ID)})
			}
		}
		return left, sweepEvery * time.Duration(1+len(volumes)/pageSize), err
	})
}

func (p volumeAPI) ListDisks(ctx context.Context, slot string) ([]keptVolume, error) {
	all, err := p.keptVolumes(ctx, slot)
	if err != nil || !slices.ContainsFunc(all, func(v keptVolume) bool { return v.Holder != "" }) {
		return all, err
	}
	servers, err := p.servers(ctx, labels{provider.TagSlot: slot})
	machines := map[string]string{}
	for _, s := range servers {
		machines[holderName(s.ID)] = s.Labels[provider.TagMachine]
	}
	for n, v := range all {
		all[n].Machine = machines[v.Holder]
	}
	return all, err
}

func (p volumeAPI) GetDisk(ctx context.Context, id string) (keptVolume, error) {
	number, err := strconv.ParseInt(id, 10, 64)
	if err != nil {
		return keptVolume{}, invalid("%q is not the ID of a volume", id)
	}
	var answer schema.VolumeGetResponse
	_, err = p.call(ctx, http.MethodGet, pathOf("volumes", number), nil, &answer)
	return p.diskOf(answer.Volume), err
}

func (p volumeAPI) GrowDisk(ctx context.Context, v keptVolume, gib uint32) error {
	if gib > largestVolume {
		return invalid("a volume has at most %d GiB, not %d", largestVolume, gib)
	}
	return p.postAndWait(ctx, pathOf("volumes", v.Raw.ID)+"/actions/resize", schema.VolumeActionResizeVolumeRequest{Size: int(gib)})
}

func (p volumeAPI) DeleteDisk(ctx context.Context, v keptVolume) error {
	_, err := p.call(ctx, http.MethodDelete, pathOf("volumes", v.Raw.ID), nil, nil)
	return err
}
