package aws

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"strconv"
	"time"

	awssdk "github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/ec2"
	"github.com/aws/aws-sdk-go-v2/service/ec2/types"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/driver"
)

// The range of the polling interval, and how long a launch polls before it fails and must be retried. Volumes can only be attached
// some seconds after the launch.
const (
	minPoll       = 20 * time.Millisecond
	maxPoll       = 4 * time.Second
	attachTimeout = 2 * time.Minute
)

// diskAttacher attaches kept disks to a new instance. A kept disk is an EBS volume that outlives its machine, because it belongs to the
// slot, the machine's stable identity in its pool (such as web-1). Each step depends only on the state in EC2, so a retry resumes an
// interrupted launch.
type diskAttacher struct {
	*connected
	request  *provisionrv1.LaunchRequest
	instance types.Instance
	// disks contains, by disk number, every disk seen in any lookup, so that a disk missing from a later lookup is not created again.
	disks map[uint32]keptDisk
	// sizeChecked contains the IDs of the volumes whose size has been checked, so that each is resized at most once.
	sizeChecked map[string]bool
}

// attachKeptDisks returns when all kept disks are attached to the instance. The disks argument contains the disks that existed before
// the launch; the missing disks are created.
func (p *connected) attachKeptDisks(ctx context.Context, r *provisionrv1.LaunchRequest, instance types.Instance, disks map[uint32]keptDisk) error {
	if len(r.GetKeptDisks()) == 0 {
		return nil
	}
	a := &diskAttacher{connected: p, request: r, instance: instance, disks: disks, sizeChecked: map[string]bool{}}
	return poll(ctx, a.step)
}

// poll calls step until it reports nothing pending, for at most attachTimeout. The instance already exists, so error kinds that would
// imply otherwise are converted to Unknown.
func poll(ctx context.Context, step func(context.Context) (pending string, err error)) error {
	return provider.Uncertain(driver.Await(ctx, minPoll, maxPoll, attachTimeout, func() (string, error) { return step(ctx) }))
}

// requireAlive returns the current state of an instance, or an error with the reason if it was terminated.
func (p *connected) requireAlive(ctx context.Context, r *provisionrv1.LaunchRequest, instance types.Instance) (types.Instance, error) {
	latest, err := p.refreshInstance(ctx, instance)
	if err == nil && !alive(latest) {
		err = terminatedError(r.GetMachineId(), latest)
	}
	return latest, err
}

// step takes the next action for every kept disk. It returns a description of a disk that is not attached yet, or "" if all are
// attached.
func (a *diskAttacher) step(ctx context.Context) (pending string, err error) {
	if a.instance, err = a.requireAlive(ctx, a.request, a.instance); err != nil {
		return "", err
	}
	id := awssdk.ToString(a.instance.InstanceId)
	disks, err := a.slotDisks(ctx, a.request, id)
	if err != nil {
		return "", err
	}
	maps.Copy(a.disks, disks)
	for _, n := range a.request.GetKeptDisks() {
		d, seenEver := a.disks[n]
		_, listedNow := disks[n]
		state := "not shown"
		switch {
		case listedNow:
			state, err = a.advance(ctx, d)
		case !seenEver:
			err = a.create(ctx, n)
		}
		if err != nil {
			return "", err
		}
		if state != "" {
			pending = fmt.Sprintf("disk %d of %s (%s) is %s", n, a.request.GetSlot(), cmp.Or(d.ID, "new"), state)
		}
	}
	return pending, nil
}

// create creates a new disk for the slot. The client token prevents a duplicate if EC2 does not yet list the disk of an earlier
// call.
func (a *diskAttacher) create(ctx context.Context, n uint32) error {
	r, zone := a.request, a.request.GetChoice().GetZone()
	if a.instance.Placement != nil {
		zone = cmp.Or(awssdk.ToString(a.instance.Placement.AvailabilityZone), zone)
	}
	v := dataVolume(r.GetHardware().GetDisks()[n-1], r.GetChoice())
	out, err := a.ec2.CreateVolume(ctx, &ec2.CreateVolumeInput{
		ClientToken: awssdk.String(r.GetMachineId() + "-disk-" + strconv.FormatUint(uint64(n), 10)), AvailabilityZone: awssdk.String(zone),
		Size: v.VolumeSize, VolumeType: v.VolumeType, Iops: v.Iops, Throughput: v.Throughput, Encrypted: v.Encrypted, KmsKeyId: v.KmsKeyId,
		TagSpecifications: []types.TagSpecification{{ResourceType: types.ResourceTypeVolume, Tags: diskTags(r, n)}},
	})
	if err != nil {
		return a.classify(ctx, fmt.Sprintf("create disk %d of %s", n, r.GetSlot()), err)
	}
	a.log.InfoContext(ctx, "disk created", "slot", r.GetSlot(), "disk", n, "volume", awssdk.ToString(out.VolumeId), "zone", zone)
	return nil
}

// advance grows or attaches a disk. It returns the disk's pending state, or "" once it is attached.
func (a *diskAttacher) advance(ctx context.Context, d keptDisk) (string, error) {
	if d.Raw.State == types.VolumeStateCreating || d.Raw.State == types.VolumeStateError {
		return string(d.Raw.State), nil
	}
	if !a.sizeChecked[d.ID] {
		a.sizeChecked[d.ID] = true
		if err := driver.FitDisk(ctx, a, a.request, d); provider.KindOf(err) == provider.Held {
			a.log.WarnContext(ctx, "cannot resize the disk yet", "slot", d.Slot, "disk", d.Number, "volume", d.ID, "gib", d.GiB, "error", err)
		} else if err != nil {
			return "", err
		}
	}
	if attached := attachment(d.Raw); attached != nil {
		if attached.State == types.VolumeAttachmentStateAttached || attached.State == "" {
			return "", nil
		}
		return string(attached.State), nil
	}
	if a.instance.State != nil && a.instance.State.Name == types.InstanceStateNamePending {
		return "waiting for instance " + awssdk.ToString(a.instance.InstanceId) + " to run", nil
	}
	// A volume attached after the launch is not deleted with its instance ("Preserve data when an instance is terminated", EC2 User
	// Guide).
	_, err := a.ec2.AttachVolume(ctx, &ec2.AttachVolumeInput{
		VolumeId: &d.ID, InstanceId: a.instance.InstanceId, Device: awssdk.String(deviceName(int(d.Number - 1))),
	})
	if err != nil && !hasCode(err, "IncorrectState", "VolumeInUse", "InvalidInstanceID.NotFound", "InvalidVolume.NotFound") {
		return "", a.classify(ctx, "attach disk "+d.ID, err)
	}
	return "attaching", nil // the next poll shows why an attach failed
}
