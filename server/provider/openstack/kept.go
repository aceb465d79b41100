package openstack

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/availabilityzones"
	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/volumes"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// A kept disk belongs to a slot (a stable identity in a pool, such as web-1) and outlives the slot's machines. It is a volume whose
// metadata names the cluster, slot and disk number, but no machine. Cinder stores metadata at creation and its lists are consistent, so
// a retry always finds the volume.

// diskMetadata returns the metadata of a new disk: the pool's labels and the disk's identity.
func (p *Provider) diskMetadata(r *provisionrv1.LaunchRequest, n int) map[string]string {
	all := map[string]string{}
	for key, value := range r.GetLabels() {
		all[invalidKeyChars.ReplaceAllString(key, "_")] = value
	}
	maps.Copy(all, p.diskIdentity(r, n))
	return all
}

// diskIdentity returns the metadata that identifies disk n of hardware.disks.
func (p *Provider) diskIdentity(r *provisionrv1.LaunchRequest, n int) map[string]string {
	identity := map[string]string{keyCluster: p.cluster, keyPool: r.GetPool(), keySlot: r.GetSlot(), keyDisk: strconv.Itoa(n)}
	if slices.Contains(r.GetKeptDisks(), uint32(n)) {
		identity[keyDisk] = provider.DiskName(uint32(n), r.GetDiskSet())
	} else {
		identity[keyMachine] = r.GetMachineId()
	}
	return identity
}

// listVolumes lists the cluster's volumes whose metadata has all of want.
func (s *session) listVolumes(ctx context.Context, want map[string]string) ([]volumes.Volume, error) {
	if s.volume == nil {
		return nil, nil
	}
	filter := map[string]string{keyCluster: s.cluster}
	maps.Copy(filter, want)
	all, err := allPages(ctx, volumes.List(s.volume, volumes.ListOpts{Metadata: filter, Limit: listPage}), volumes.ExtractVolumes)
	if err != nil {
		return nil, classify(err, "listing volumes")
	}
	return slices.DeleteFunc(all, func(v volumes.Volume) bool {
		for key, value := range filter {
			if v.Metadata[key] != value {
				return true
			}
		}
		return false
	}), nil
}

// keptDisk is a volume in the driver's form. Raw is the volume's status.
type keptDisk = driver.Disk[string]

// diskOf converts a volume to a keptDisk, leaving Zone empty. It ignores attachments to deleted servers. known lists servers that need
// not be fetched again.
func (s *session) diskOf(ctx context.Context, v *volumes.Volume, known []servers.Server) (d keptDisk, err error) {
	d = keptDisk{ID: v.ID, Slot: v.Metadata[keySlot], GiB: uint32(v.Size), Raw: v.Status}
	d.Kept = v.Metadata[keyCluster] == s.cluster && isKept(v)
	d.Number, d.Set = provider.ParseDiskName(v.Metadata[keyDisk])
	for _, a := range v.Attachments {
		if a.ServerID == "" {
			continue
		}
		var server *servers.Server
		if n := slices.IndexFunc(known, func(server servers.Server) bool { return server.ID == a.ServerID }); n >= 0 {
			server = &known[n]
		} else if server, err = servers.Get(ctx, s.compute, a.ServerID).Extract(); isNotFound(err) {
			continue
		} else if err != nil {
			return d, classify(err, "looking at the server that has volume "+v.ID)
		}
		d.Holder, d.Machine = server.ID, server.Metadata[keyMachine]
		break
	}
	return d, nil
}

// isKept reports whether a volume of the cluster outlives its machines.
func isKept(v *volumes.Volume) bool { return v.Metadata[keyDisk] != "" && v.Metadata[keyMachine] == "" }

// placeNearDisks sets the request's zone to that of the slot's kept disks. It returns Held if another machine has one of them.
func (s *session) placeNearDisks(ctx context.Context, request provider.LaunchRequest) (provider.LaunchRequest, error) {
	r := request.Request
	if len(r.GetKeptDisks()) == 0 {
		return request, nil
	}
	if s.volume == nil {
		return request, provider.Errorf(provider.Invalid,
			"openstack: the cloud's catalogue has no block storage (cinder) for the disks of %s", r.GetSlot())
	}
	all, err := s.ListDisks(ctx, r.GetSlot())
	if err != nil {
		return request, provider.Uncertain(err)
	}
	request.Request = driver.NearDisks(r, all)
	_, err = driver.MatchDisks(request.Request, "", all)
	return request, err
}

// volumesAreZonal reports whether servers must be in their volumes' zone, which is assumed if Cinder has all of Nova's zones. Otherwise the
// two sets of zones are unrelated, and Nova attaches across them (nova.conf, cross_az_attach).
func (s *session) volumesAreZonal(ctx context.Context) (bool, error) {
	novaZones, err := s.serverZones(ctx)
	if err != nil {
		return false, err
	}
	cinderZones, err := provider.Cached(ctx, &s.cache, "volume zones", cacheTTL, func() ([]string, error) {
		page, err := availabilityzones.List(s.volume).AllPages(ctx)
		if err != nil {
			return nil, classify(err, "listing the zones of volumes")
		}
		all, err := availabilityzones.ExtractAvailabilityZones(page)
		var names []string
		for _, zone := range all {
			names = append(names, zone.ZoneName)
		}
		return names, classify(err, "listing the zones of volumes")
	})
	return containsAll(cinderZones, novaZones), err
}

// zoneOf returns the zone that a server must be in to attach the volume, or "" for any zone. It also returns "" if the cloud has only
// one zone, because Nova's administration guide ("Availability Zones") warns against naming the default zone in requests.
func (s *session) zoneOf(ctx context.Context, v *volumes.Volume) (string, error) {
	zonal, err := s.volumesAreZonal(ctx)
	if err != nil || !zonal {
		return "", err
	}
	novaZones, err := s.serverZones(ctx)
	if err != nil || len(novaZones) < 2 {
		return "", err
	}
	return v.AvailabilityZone, nil
}

func (s *session) ListDisks(ctx context.Context, slot string) (all []keptDisk, err error) {
	want := map[string]string{}
	var known []servers.Server
	if slot != "" {
		want[keySlot] = slot
	} else if known, err = s.servers(ctx, ""); err != nil {
		return nil, err
	}
	found, err := s.listVolumes(ctx, want)
	for _, v := range found {
		if !isKept(&v) {
			continue
		}
		d, err := s.diskOf(ctx, &v, known)
		if err != nil {
			return nil, err
		}
		if d.Zone, err = s.zoneOf(ctx, &v); err != nil {
			return nil, err
		}
		all = append(all, d)
	}
	return all, err
}

func (s *session) GetDisk(ctx context.Context, id string) (keptDisk, error) {
	if s.volume == nil {
		return keptDisk{}, provider.Errorf(provider.Invalid, "openstack: the cloud's catalogue has no block storage (cinder)")
	}
	v, err := volumes.Get(ctx, s.volume, id).Extract()
	if err != nil {
		return keptDisk{}, classify(err, "looking at volume "+id)
	}
	return s.diskOf(ctx, v, nil)
}

// onlineExtendVersion is the microversion from which Cinder extends an attached volume (API reference, "Extend a volume size").
const onlineExtendVersion = "3.42"

// GrowDisk extends a volume and waits until Cinder reports the new size. It first waits for any extension in progress. Nova notifies
// the guest of the new size some time later.
func (s *session) GrowDisk(ctx context.Context, d keptDisk, gib uint32) error {
	doing := "growing volume " + d.ID
	requested := false
	return s.await(ctx, diskTimeout, func() (string, error) {
		switch v, err := volumes.Get(ctx, s.volume, d.ID).Extract(); {
		case err != nil || v.Status == "extending":
			return doing, classify(err, doing)
		case strings.HasPrefix(v.Status, "error"):
			return "", provider.Errorf(provider.Held,
				"openstack: volume %s has the status %s: ask the cloud's operator to reset it", d.ID, v.Status)
		case v.Size >= int(gib):
			return "", nil
		case requested:
			return "", provider.Errorf(provider.Invalid,
				"openstack: Cinder has left volume %s at %d GiB: see `openstack volume message list`", d.ID, v.Size)
		}
		requested = true
		cinder := *s.volume
		if d.Holder != "" {
			cinder.Microversion = onlineExtendVersion
		}
		return doing, classify(volumes.ExtendSize(ctx, &cinder, d.ID, volumes.ExtendSizeOpts{NewSize: int(gib)}).ExtractErr(), doing)
	})
}

func (s *session) DeleteDisk(ctx context.Context, d keptDisk) error {
	switch d.Raw {
	case "deleting":
		return nil
	case "in-use", "reserved", "attaching", "detaching":
		return provider.Errorf(provider.Held, "openstack: volume %s is %s", d.ID, d.Raw)
	}
	return classify(volumes.Delete(ctx, s.volume, d.ID, volumes.DeleteOpts{}).ExtractErr(), "deleting volume "+d.ID)
}
