package ec2test

import (
	"regexp"
	"slices"
	"time"
)

// volumeToken records the request and result of a CreateVolume client token.
type volumeToken struct {
	params string
	volume *volume
}

type createVolumeIn struct {
	DryRun                                                bool
	AvailabilityZone, ClientToken, SnapshotId, VolumeType string
	KmsKeyId                                              string
	Encrypted                                             *bool
	Size, Iops, Throughput                                *int
	TagSpecifications                                     []tagSpec
}

// createVolume creates an unattached volume. Client tokens are scoped to the zone.
func createVolume(c *call, in *createVolumeIn) (any, *apiError) {
	key, params := in.AvailabilityZone+" "+in.ClientToken, c.hashParams()
	if earlier := c.server.volumeTokens[key]; in.ClientToken != "" && earlier != nil {
		if earlier.params != params {
			return nil, newAPIError("IdempotentParameterMismatch",
				"Parameters on this idempotent request are inconsistent with parameters used in previous request(s)")
		}
		return earlier.volume.xml(c.now), nil
	}
	if !slices.Contains(c.server.zones(), in.AvailabilityZone) {
		return nil, newAPIError("InvalidZone.NotFound", "The zone '%s' does not exist.", in.AvailabilityZone)
	}
	if in.Size == nil && in.SnapshotId == "" {
		return nil, newAPIError("MissingParameter", "The request must contain the parameter size/snapshot")
	}
	d := diskPlan{kind: "gp2"}
	apiErr := d.applyMapping(c, deviceIn{Ebs: &ebsIn{
		KmsKeyId:  in.KmsKeyId,
		Encrypted: in.Encrypted, Iops: in.Iops, VolumeSize: in.Size, Throughput: in.Throughput, SnapshotId: in.SnapshotId, VolumeType: in.VolumeType,
	}}, false)
	if apiErr != nil {
		return nil, apiErr
	}
	tags, apiErr := tagsFor(in.TagSpecifications, "volume")
	if apiErr != nil {
		return nil, apiErr
	}
	v := &volume{
		id: c.server.newID("vol"), plan: d, zone: in.AvailabilityZone, created: c.now, ready: c.now.Add(c.server.config.VolumeTime),
		tags: newTags(c.now, tags["volume"]),
	}
	if !c.server.mayUseKMSKey(d) {
		v.deleted = c.now
	}
	c.server.volumes = append(c.server.volumes, v)
	if in.ClientToken != "" {
		c.server.volumeTokens[key] = &volumeToken{params, v}
	}
	x := v.xml(c.now)
	x.Status = "creating"
	return x, nil
}

type attachVolumeIn struct {
	DryRun                       bool
	Device, InstanceId, VolumeId string
}

// deviceNames matches the names that are allowed by "Device names for volumes on Amazon EC2 instances" (Amazon EC2 User Guide).
var deviceNames = regexp.MustCompile(`^/dev/(sd[a-z][0-9]{0,2}|xvd[a-d]?[a-z])$`)

func attachVolume(c *call, in *attachVolumeIn) (any, *apiError) {
	v, apiErr := c.volume(in.VolumeId)
	if apiErr != nil {
		return nil, apiErr
	}
	i, apiErr := c.instance(in.InstanceId)
	if apiErr != nil {
		return nil, apiErr
	}
	switch state := v.status(c.now); {
	case c.server.state(i, c.now) != "running":
		return nil, newAPIError("IncorrectState", "Instance '%s' is not 'running'.", i.id)
	case state == "in-use":
		return nil, newAPIError("VolumeInUse", "%s is already attached to an instance", v.id)
	case state != "available":
		return nil, newAPIError("IncorrectState", "%s is not 'available'.", v.id)
	case v.zone != i.subnet.zone:
		return nil, newAPIError("InvalidVolume.ZoneMismatch", "The volume '%s' is not in the same availability zone as instance '%s'", v.id, i.id)
	case !deviceNames.MatchString(in.Device):
		return nil, newAPIError("InvalidParameterValue", "Value (%s) for parameter device is invalid. %s is not a valid EBS device name.",
			in.Device, in.Device)
	}
	for _, other := range i.disks {
		if l := other.attachmentAt(c.now); l != nil && l.instance == i && l.device == in.Device {
			return nil, newAPIError("InvalidParameterValue", "Invalid value '%s' for unixDevice. Attachment point %s is already in use",
				in.Device, in.Device)
		}
	}
	l := &attachment{instance: i, device: in.Device, since: c.now, ready: c.now.Add(c.server.config.VolumeTime)}
	v.attachments = append(v.attachments, l)
	i.disks = append(i.disks, v)
	x := v.attachmentXML(l, c.now)
	x.Status = "attaching"
	return x, nil
}

type modifyVolumeIn struct {
	DryRun   bool
	VolumeId string
	Size     *int
}

type xmlModification struct {
	Volume   string `xml:"volumeModification>volumeId"`
	State    string `xml:"volumeModification>modificationState"`
	Target   int    `xml:"volumeModification>targetSize"`
	Original int    `xml:"volumeModification>originalSize"`
	Progress int    `xml:"volumeModification>progress"`
	Started  string `xml:"volumeModification>startTime"`
}

// maxResizesPerDay is how often a volume may change within 24 hours ("Request Amazon EBS volume modifications", Amazon EBS User Guide).
const maxResizesPerDay = 4

// modifyVolume changes the size, the only modification this server supports.
func modifyVolume(c *call, in *modifyVolumeIn) (any, *apiError) {
	v, apiErr := c.volume(in.VolumeId)
	if apiErr != nil {
		return nil, apiErr
	}
	recentResizes := 0
	for _, g := range v.resizes {
		if c.now.Before(g.completed) {
			return nil, newAPIError("IncorrectModificationState", "Volume %s is being modified", v.id)
		}
		if c.now.Sub(g.requested) < 24*time.Hour {
			recentResizes++
		}
	}
	size := v.sizeAt(c.now)
	switch {
	case in.Size == nil:
		return nil, c.violation("MissingParameter", "not implemented here: a change of anything but the size")
	case v.status(c.now) == "creating":
		return nil, newAPIError("IncorrectState", "%s is not 'available' or 'in-use'.", v.id)
	case *in.Size < size:
		return nil, newAPIError("InvalidParameterValue", "New size cannot be smaller than existing size")
	case *in.Size > sizeBounds[v.plan.kind][1]:
		return nil, newAPIError("InvalidParameterValue", "Volume of %dGiB is too large for volume type %s.", *in.Size, v.plan.kind)
	case recentResizes >= maxResizesPerDay:
		return nil, newAPIError("VolumeModificationRateExceeded", "You've reached the maximum modification rate per volume limit.")
	}
	v.resizes = append(v.resizes, resize{requested: c.now, completed: c.now.Add(c.server.config.VolumeTime), size: *in.Size})
	return xmlModification{Volume: v.id, State: "modifying", Target: *in.Size, Original: size, Started: formatTime(c.now)}, nil
}
