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
	// The sizes of a volume (the reference, "Create a Volume"), and how many a server takes (Hetzner Docs, "Volumes", limits).
	smallestVolume, largestVolume = 10, 10240
	maxVolumes                    = 16
	// sweepEvery is how often a page of volumes is searched for leftovers.
	sweepEvery = 5 * time.Minute
)

type keptVolume = driver.Disk[schema.Volume]

// volumeAPI implements driver.DiskAPI.
type volumeAPI struct{ *Provider }

func (p *Provider) volumes(ctx context.Context, with labels) ([]schema.Volume, error) {
	return owned(ctx, p, "volumes", with, func(v schema.Volume) (int64, labels) { return v.ID, v.Labels })
}

func (p *Provider) diskOf(v schema.Volume) keptVolume {
	d := keptVolume{ID: idText(v.ID), Slot: v.Labels[provider.TagSlot], GiB: uint32(v.Size), Zone: v.Location.Name, Raw: v}
	d.Kept = p.owns(v.Labels) && v.Labels[provider.TagDisk] != "" && v.Labels[provider.TagMachine] == ""
	d.Number, d.Set = provider.ParseDiskName(v.Labels[provider.TagDisk])
	if v.Server != nil {
		d.Holder = holder(*v.Server)
	}
	return d
}

func holder(server int64) string { return "server " + idText(server) }

// kept returns the kept volumes of a slot, or of all for "", without their machines.
func (p *Provider) kept(ctx context.Context, slot string) (all []keptVolume, err error) {
	volumes, err := p.volumes(ctx, labels{provider.TagSlot: slot, provider.TagDisk: ""})
	for _, v := range volumes {
		all = append(all, p.diskOf(v))
	}
	return all, err
}

// keptFor is kept for a launch.
func (p *Provider) keptFor(ctx context.Context, r *provisionrv1.LaunchRequest) ([]keptVolume, error) {
	if len(r.GetKeptDisks()) == 0 {
		return nil, nil
	}
	return p.kept(ctx, r.GetSlot())
}

// inherit returns the volumes that a new server gets from its slot, in order.
func (p *Provider) inherit(ctx context.Context, r *provisionrv1.LaunchRequest) ([]keptVolume, error) {
	listed, err := p.keptFor(ctx, r)
	if err != nil {
		return nil, err
	}
	found, err := driver.InheritDisks(ctx, volumeAPI{p}, r, listed)
	return slices.SortedFunc(maps.Values(found), func(a, b keptVolume) int { return cmp.Compare(a.Number, b.Number) }), err
}

func volumeSize(r *provisionrv1.LaunchRequest, number uint32) int {
	return max(smallestVolume, int(r.GetHardware().GetDisks()[number-1].GetSizeGib()))
}

// attachVolumes gives a server the volumes that it lacks. It creates them one after the other, because the agent numbers them by their
// IDs: see VolumesPath in package cloudinit.
func (p *Provider) attachVolumes(ctx context.Context, r *provisionrv1.LaunchRequest, server *schema.Server) error {
	disks := len(r.GetHardware().GetDisks())
	listed, err := p.keptFor(ctx, r)
	if err != nil {
		return err
	}
	kept, err := driver.MatchDisks(r, holder(server.ID), listed)
	if err != nil {
		return err
	}
	existing := map[string]schema.Volume{}
	for _, v := range kept {
		existing[p.volumeName(r, v.Number)] = v.Raw // Its own name may have been changed.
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
			err = p.act(ctx, "/volumes", schema.VolumeCreateRequest{
				Name: name, Size: volumeSize(r, number), Server: &server.ID, Labels: p.labelsOf(tags), Automount: new(false),
			})
		case v.Server == nil:
			err = p.act(ctx, pathOf("volumes", v.ID)+"/actions/attach",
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
		if _, err := p.call(ctx, http.MethodDelete, pathOf("volumes", v.ID), nil, nil); unlessAbsent(err) != nil {
			return err
		}
	}
	p.leftovers.Forget(machineID)
	return nil
}

// sweep returns the machines' detached volumes. It looks for them less often the more pages that takes.
func (p *Provider) sweep(ctx context.Context) ([]provider.Instance, error) {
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
	all, err := p.kept(ctx, slot)
	if err != nil || !slices.ContainsFunc(all, func(v keptVolume) bool { return v.Holder != "" }) {
		return all, err
	}
	servers, err := p.servers(ctx, labels{provider.TagSlot: slot})
	machines := map[string]string{}
	for _, s := range servers {
		machines[holder(s.ID)] = s.Labels[provider.TagMachine]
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
	return p.act(ctx, pathOf("volumes", v.Raw.ID)+"/actions/resize", schema.VolumeActionResizeVolumeRequest{Size: int(gib)})
}

func (p volumeAPI) DeleteDisk(ctx context.Context, v keptVolume) error {
	_, err := p.call(ctx, http.MethodDelete, pathOf("volumes", v.Raw.ID), nil, nil)
	return err
}
