package openstack

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/volumes"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/volumeattach"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

const (
	// buildTimeout is how long to wait for a server's build before attaching disks. Nova may have to copy the image.
	buildTimeout = 4 * time.Minute
	// diskTimeout is how long creating, growing or attaching a disk may take.
	diskTimeout = time.Minute
)

// await polls check until it returns an error or "", or until limit has passed. Otherwise check describes what is still pending.
func (p *Provider) await(ctx context.Context, limit time.Duration, check func() (pending string, err error)) error {
	return driver.Await(ctx, p.poll, maxPoll, limit, check)
}

// disksAtBoot returns how many data disks are created with the server. The first kept disk and all after it are attached later, in
// order, because the guest numbers disks as they appear.
func disksAtBoot(r *provisionrv1.LaunchRequest) int {
	if len(r.GetKeptDisks()) == 0 {
		return len(r.GetHardware().GetDisks())
	}
	return int(slices.Min(r.GetKeptDisks())) - 1
}

// attachDisks creates and attaches the disks that were not created with the server. It resumes the work of an interrupted call.
// graceCtx outlives ctx briefly, and is used for steps that should not be abandoned halfway.
func (s *session) attachDisks(ctx, graceCtx context.Context, r *provisionrv1.LaunchRequest, id string) error {
	var server *servers.Server
	// A volume cannot be attached during the build (API reference, "Attach a volume to an instance": 409).
	err := s.await(ctx, buildTimeout, func() (pending string, err error) {
		if server, err = servers.Get(ctx, s.compute, id).Extract(); err == nil && server.Status == "BUILD" {
			return "building server " + id, nil
		}
		return "", classify(err, "looking at server "+id)
	})
	if err != nil {
		return provider.Uncertain(err)
	}
	if server.Status == "ERROR" && server.LaunchedAt.IsZero() {
		return s.removeFailed(graceCtx, r.GetMachineId(), server)
	}
	all, err := s.listVolumes(ctx, map[string]string{keySlot: r.GetSlot()})
	if err != nil {
		return provider.Uncertain(err)
	}
	for n := disksAtBoot(r) + 1; n <= len(r.GetHardware().GetDisks()); n++ {
		v := pickVolume(all, s.diskIdentity(r, n))
		if v == nil {
			v, err = s.createDisk(graceCtx, r, n, server)
		}
		if err == nil {
			err = s.attach(ctx, r, v.ID, server)
		}
		if err != nil {
			return provider.Uncertain(err)
		}
	}
	return nil
}

// createDisk creates the volume for disk n. Cinder has no idempotency token, and a former leader may create the same disk concurrently.
// Each caller therefore lists the volumes afterwards, picks the same one with pickVolume, and deletes its own volume if another was
// picked. That is safe because Cinder refuses to delete a volume in use.
func (s *session) createDisk(ctx context.Context, r *provisionrv1.LaunchRequest, n int, server *servers.Server) (*volumes.Volume, error) {
	disk := r.GetHardware().GetDisks()[n-1]
	metadata := s.diskMetadata(r, n)
	opts := volumes.CreateOpts{
		Name: r.GetSlot() + "-disk-" + metadata[keyDisk], Size: int(disk.GetSizeGib()), VolumeType: disk.GetType(), Metadata: metadata,
	}
	zonal, err := s.volumesAreZonal(ctx)
	if err != nil {
		return nil, err
	}
	if zonal {
		opts.AvailabilityZone = server.AvailabilityZone
	}
	doing := "creating disk " + strconv.Itoa(n) + " of " + r.GetSlot()
	made, err := volumes.Create(ctx, s.volume, opts, nil).Extract()
	if err != nil {
		return nil, classify(err, doing)
	}
	err = s.await(ctx, diskTimeout, func() (string, error) {
		if v, err := volumes.Get(ctx, s.volume, made.ID).Extract(); err != nil || v.Status == "creating" {
			return doing, classify(err, doing)
		}
		return "", nil
	})
	if err != nil {
		return nil, err
	}
	all, err := s.listVolumes(ctx, s.diskIdentity(r, n))
	picked := cmp.Or(pickVolume(all, metadata), made)
	if picked.ID != made.ID {
		err = ignoreNotFound(volumes.Delete(ctx, s.volume, made.ID, volumes.DeleteOpts{}).ExtractErr(), "deleting volume "+made.ID)
	}
	return picked, err
}

// pickVolume returns the volume whose disk and machine metadata match mark, or nil. If concurrent launches created several, the choice
// is deterministic: a volume in use first, then the oldest, then the lowest ID.
func pickVolume(all []volumes.Volume, mark map[string]string) *volumes.Volume {
	all = slices.DeleteFunc(slices.Clone(all), func(v volumes.Volume) bool {
		return v.Metadata[keyDisk] != mark[keyDisk] || v.Metadata[keyMachine] != mark[keyMachine] || v.Status == "deleting"
	})
	if len(all) == 0 {
		return nil
	}
	return new(slices.MinFunc(all, func(a, b volumes.Volume) int {
		return cmp.Or(cmp.Compare(inUseRank(b), inUseRank(a)), a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
	}))
}

// inUseRank returns 1 for a volume that is attached or being attached, otherwise 0.
func inUseRank(v volumes.Volume) int {
	if slices.Contains([]string{"creating", "available", "error"}, v.Status) {
		return 0
	}
	return 1
}

// attach grows a volume if needed, attaches it and waits for the result. The states are those of Cinder's API reference, "Volumes";
// Nova reserves the volume before it answers, so the attach is not requested twice.
func (s *session) attach(ctx context.Context, r *provisionrv1.LaunchRequest, id string, server *servers.Server) error {
	doing := "attaching volume " + id
	return s.await(ctx, diskTimeout, func() (string, error) {
		v, err := volumes.Get(ctx, s.volume, id).Extract()
		if err != nil {
			return "", classify(err, doing)
		}
		switch d, err := s.diskOf(ctx, v, []servers.Server{*server}); {
		case err != nil, d.Holder == server.ID && v.Status == "in-use":
			return "", err
		case d.Holder == server.ID: // still attaching
		case len(v.Attachments) > 0:
			return doing, d.CheckFree() // nil while the volume detaches from a deleted server
		case v.Status == "available":
			if err := driver.FitDisk(ctx, s, r, d); err != nil {
				return "", err
			}
			_, err = volumeattach.Create(ctx, s.compute, server.ID, volumeattach.CreateOpts{VolumeID: id}).Extract()
			return doing, classify(err, doing)
		case strings.HasPrefix(v.Status, "error"):
			return "", provider.Errorf(provider.Unknown, "openstack: disk %d of %s (volume %s) has the status %s: "+
				"ask the cloud's operator to repair it, or delete it if nothing on it is needed", d.Number, d.Slot, id, v.Status)
		}
		return doing, nil
	})
}
