package openstack

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"

	"github.com/gophercloud/gophercloud/v2/openstack/blockstorage/v3/volumes"
	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// hasRootVolume reports whether the root disk is a volume: it has a type, is kept, or Resolve found that the flavor has no disk.
func hasRootVolume(h *provisionrv1.Hardware, choice *provisionrv1.Choice) bool {
	root := h.GetRootDisk()
	return root.GetType() != "" || root.GetKeep() || choice.GetExtra()[extraRootGib] != ""
}

// blockDevices returns the block_device_mapping_v2 for the root disk and the given number of data disks. It returns nil if the server
// needs only the flavor's disk.
func blockDevices(h *provisionrv1.Hardware, disks int, choice *provisionrv1.Choice, supportsTypes bool) []servers.BlockDevice {
	volume := hasRootVolume(h, choice)
	if !volume && disks == 0 {
		return nil
	}
	root := servers.BlockDevice{
		SourceType: servers.SourceImage, UUID: choice.GetImage(), DestinationType: servers.DestinationLocal, DeleteOnTermination: true,
	}
	if volume {
		root.DestinationType = servers.DestinationVolume
		root.VolumeSize = int(rootGib(h, choice))
		root.DeleteOnTermination = !h.GetRootDisk().GetKeep()
		if supportsTypes {
			root.VolumeType = h.GetRootDisk().GetType()
		}
	}
	all := []servers.BlockDevice{root}
	for _, disk := range h.GetDisks()[:disks] {
		device := servers.BlockDevice{
			SourceType: servers.SourceBlank, DestinationType: servers.DestinationVolume, BootIndex: -1,
			VolumeSize: int(disk.GetSizeGib()), DeleteOnTermination: !disk.GetKeep(),
		}
		if supportsTypes {
			device.VolumeType = disk.GetType()
		}
		all = append(all, device)
	}
	return all
}

// machineVolumes lists the volumes marked for deletion with their machine, either at creation or by markVolumes.
func (s *session) machineVolumes(ctx context.Context, machineID string) ([]volumes.Volume, error) {
	want := map[string]string{}
	if machineID != "" {
		want[keyMachine] = machineID
	}
	all, err := s.listVolumes(ctx, want)
	return slices.DeleteFunc(all, func(v volumes.Volume) bool { return v.Metadata[keyMachine] == "" }), err
}

// markVolumes writes ownership metadata to the volumes that Nova created with a server, which have none. It must run before the server
// is deleted; afterwards, surviving volumes could not be identified.
//
// A volume for which deletedWithServer is true is marked with its machine, so that it is found if Cinder fails to delete it. The other
// volumes are marked as kept disks of the slot, for its next machine. duplicate is set if the server is a surplus copy of its machine.
func (s *session) markVolumes(ctx context.Context, server *servers.Server, deletedWithServer map[string]bool, duplicate bool) error {
	machineID := server.Metadata[keyMachine]
	var attachedVolumes []*volumes.Volume
	for _, attached := range server.AttachedVolumes {
		volume, err := volumes.Get(ctx, s.volume, attached.ID).Extract()
		if err := ignoreNotFound(err, "looking at volume "+attached.ID); err != nil {
			return err
		}
		if volume != nil && volume.ID != "" {
			attachedVolumes = append(attachedVolumes, volume)
		}
	}
	numbers := diskNumbers(server, attachedVolumes)
	for _, volume := range attachedVolumes {
		temporary := deletedWithServer[volume.ID]
		number, createdByNova := numbers[volume.ID]
		markedForMachine := temporary && volume.Metadata[keyMachine] == machineID
		marked := volume.Metadata[keyDisk] != "" || markedForMachine
		attachedByHand := !temporary && !createdByNova
		if marked || attachedByHand {
			continue
		}
		metadata := map[string]string{}
		maps.Copy(metadata, volume.Metadata)
		metadata[keyCluster] = s.cluster
		if temporary {
			metadata[keyMachine] = machineID
		} else {
			// The server is a surplus copy or never booted.
			if duplicate || server.LaunchedAt.IsZero() {
				number = 0 // Disk 0 is never attached again; the slot does not need this data.
			}
			metadata[keyPool] = server.Metadata[keyPool]
			metadata[keySlot] = server.Metadata[keySlot]
			metadata[keyDisk] = strconv.Itoa(number)
		}
		_, err := volumes.Update(ctx, s.volume, volume.ID, volumes.UpdateOpts{Metadata: metadata}).Extract()
		if err := ignoreNotFound(err, "marking volume "+volume.ID); err != nil {
			return err
		}
	}
	return nil
}

// diskNumbers maps the ids of the volumes that Nova created with a server to their position in hardware.disks, or 0 for the root disk.
// Nova names them after the server (nova/virt/block_device.py) and assigns devices in order. Volumes attached by hand are omitted.
func diskNumbers(server *servers.Server, all []*volumes.Volume) map[string]int {
	device := func(v *volumes.Volume) string {
		for _, a := range v.Attachments {
			if a.ServerID == server.ID {
				return a.Device
			}
		}
		return ""
	}
	sorted := slices.SortedFunc(slices.Values(all), func(a, b *volumes.Volume) int {
		return cmp.Or(cmp.Compare(len(device(a)), len(device(b))), cmp.Compare(device(a), device(b)))
	})
	found, next := map[string]int{}, 1
	for n, v := range sorted {
		switch {
		case v.Name == server.ID+"-blank-vol":
			found[v.ID] = next
			next++
		// A server without an image has booted from a volume, which is its first device.
		case n == 0 && len(server.Image) == 0:
			found[v.ID] = 0
		}
	}
	return found
}

// deleteOnTermination returns, by volume id, whether Nova deletes the volume with the server. Before microversion 2.3 the flag is missing, so
// all volumes are marked as kept, which does not stop Nova from deleting them.
func (s *session) deleteOnTermination(ctx context.Context, serverID string) (map[string]bool, error) {
	var response struct {
		Volumes []struct {
			ID     string `json:"id"`
			Delete bool   `json:"delete_on_termination"`
		} `json:"os-extended-volumes:volumes_attached"`
	}
	err := servers.Get(ctx, s.compute, serverID).ExtractInto(&response)
	if err := ignoreNotFound(err, "looking at server "+serverID); err != nil {
		return nil, err
	}
	deletedWithServer := map[string]bool{}
	for _, v := range response.Volumes {
		deletedWithServer[v.ID] = v.Delete
	}
	return deletedWithServer, nil
}

// removeVolumes deletes the machine's detached volumes that Nova left behind. Attached ones are left to Nova; any that remain are
// listed as leftovers and deleted by a later call.
func (s *session) removeVolumes(ctx context.Context, machineID string) error {
	all, err := s.machineVolumes(ctx, machineID)
	if err != nil {
		return err
	}
	for _, v := range all {
		if len(v.Attachments) == 0 && (v.Status == "available" || v.Status == "error") {
			err = errors.Join(err, ignoreNotFound(volumes.Delete(ctx, s.volume, v.ID, volumes.DeleteOpts{}).ExtractErr(), "deleting volume "+v.ID))
		}
	}
	return err
}
