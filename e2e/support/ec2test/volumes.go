package ec2test

import (
	"slices"
	"strings"
	"time"
)

// volume is an EBS volume. Its state is computed from its timestamps.
type volume struct {
	id   string
	plan diskPlan
	zone string
	// attachments are all attachments that it ever had, in order.
	attachments             []*attachment
	resizes                 []resize
	created, ready, deleted time.Time
	tags                    tagLog
}

// attachment is a volume's attachment. It ends with the instance, which also deletes the volume if deleteOnTermination is set.
type attachment struct {
	instance            *instance
	device              string
	deleteOnTermination bool
	since, ready        time.Time
}

// resize is a change of a volume's size that takes effect at a time.
type resize struct {
	requested, completed time.Time
	size                 int
}

func (l *attachment) endedAt(t time.Time) bool {
	return !l.instance.terminated.IsZero() && !t.Before(l.instance.terminated)
}

func (l *attachment) status(t time.Time) string {
	if t.Before(l.ready) {
		return "attaching"
	}
	return "attached"
}

// lastAttachment returns the most recent attachment at time t, even if it has ended, or nil.
func (v *volume) lastAttachment(t time.Time) *attachment {
	for _, l := range slices.Backward(v.attachments) {
		if !t.Before(l.since) {
			return l
		}
	}
	return nil
}

// attachmentAt returns the attachment that the volume has at a time, or nil.
func (v *volume) attachmentAt(t time.Time) *attachment {
	if l := v.lastAttachment(t); l != nil && !l.endedAt(t) {
		return l
	}
	return nil
}

func (v *volume) existsAt(t time.Time) bool {
	if t.Before(v.created) || hasEnded(v.deleted, t) {
		return false
	}
	l := v.lastAttachment(t)
	return l == nil || !l.deleteOnTermination || !l.endedAt(t)
}

func (v *volume) sizeAt(t time.Time) int {
	size := v.plan.size
	for _, g := range v.resizes {
		if !t.Before(g.completed) {
			size = g.size
		}
	}
	return size
}

func (v *volume) status(t time.Time) string {
	switch {
	case !v.existsAt(t):
		return "deleted"
	case v.attachmentAt(t) != nil:
		return "in-use"
	case t.Before(v.ready):
		return "creating"
	}
	return "available"
}

// deviceIn is a BlockDeviceMapping of a request.
type deviceIn struct {
	DeviceName, VirtualName, NoDevice string
	Ebs                               *ebsIn
}

type ebsIn struct {
	DeleteOnTermination, Encrypted   *bool
	Iops, VolumeSize, Throughput     *int
	SnapshotId, VolumeType, KmsKeyId string
}

// diskPlan is the validated specification of a volume.
type diskPlan struct {
	device, kind, snapshot         string
	key                            string
	size, iops, throughput         int
	encrypted, deleteOnTermination bool
}

// The minimum and maximum size in GiB, and IOPS, of each volume type (EbsBlockDevice in the API reference).
var (
	sizeBounds = map[string][2]int{
		"gp2": {1, 16384}, "gp3": {1, 65536}, "io1": {4, 16384}, "io2": {4, 65536}, "st1": {125, 16384}, "sc1": {125, 16384}, "standard": {1, 1024},
	}
	iopsBounds = map[string][2]int{"gp3": {3000, 80000}, "io1": {100, 64000}, "io2": {100, 256000}}
)

// checkDisks validates the block device mappings and fills p.disks. The first disk is the image's root volume, which a mapping for its
// device can modify.
func (p *launchPlan) checkDisks(c *call) *apiError {
	root := diskPlan{device: p.image.root, kind: "gp2", snapshot: p.image.snapshot, size: p.image.RootSize, deleteOnTermination: true}
	p.disks = []diskPlan{root}
	seen := make(map[string]bool)
	for _, m := range p.in.BlockDeviceMappings {
		switch {
		case m.DeviceName == "":
			return newAPIError("MissingParameter", "The request must contain the parameter deviceName")
		case seen[m.DeviceName]:
			return newAPIError("InvalidBlockDeviceMapping", "Duplicate device name %s", m.DeviceName)
		case m.VirtualName != "" || m.NoDevice != "":
			return c.violation("UnsupportedOperation", "not implemented here: VirtualName, NoDevice")
		case m.Ebs == nil:
			return newAPIError("InvalidBlockDeviceMapping", "The block device mapping of %s has no volume", m.DeviceName)
		}
		seen[m.DeviceName] = true
		d := diskPlan{device: m.DeviceName, kind: "gp2", deleteOnTermination: true}
		if m.DeviceName == root.device {
			d = root
		} else if m.Ebs.VolumeSize == nil && m.Ebs.SnapshotId == "" {
			return newAPIError("MissingParameter", "The request must contain the parameter size or snapshotId")
		}
		if apiErr := d.applyMapping(c, m, m.DeviceName == root.device); apiErr != nil {
			return apiErr
		}
		if m.DeviceName == root.device {
			p.disks[0] = d
		} else {
			p.disks = append(p.disks, d)
		}
	}
	return nil
}

func (d *diskPlan) applyMapping(c *call, m deviceIn, isRoot bool) *apiError {
	e := m.Ebs
	if e.SnapshotId != "" && e.SnapshotId != d.snapshot {
		return newAPIError("InvalidSnapshot.NotFound", "The snapshot '%s' does not exist.", e.SnapshotId)
	}
	if e.VolumeType != "" {
		d.kind = e.VolumeType
	}
	if isRoot && (d.kind == "st1" || d.kind == "sc1") {
		return newAPIError("BootForVolumeTypeUnsupported", "The volume type %s cannot be used as a boot volume", d.kind)
	}
	if e.VolumeSize != nil {
		if *e.VolumeSize < d.size {
			return newAPIError("InvalidBlockDeviceMapping", "Volume of size %dGB is smaller than snapshot '%s', expect size >= %dGB",
				*e.VolumeSize, d.snapshot, d.size)
		}
		d.size = *e.VolumeSize
	}
	if b := sizeBounds[d.kind]; d.size < b[0] || d.size > b[1] {
		return newAPIError("InvalidParameterValue", "Volume of %dGiB is not between %d and %d GiB for volume type %s.", d.size, b[0], b[1], d.kind)
	}
	if e.DeleteOnTermination != nil {
		d.deleteOnTermination = *e.DeleteOnTermination
	}
	if e.Encrypted != nil {
		d.encrypted = *e.Encrypted
	}
	if e.KmsKeyId != "" && !d.encrypted {
		return newAPIError("InvalidParameterDependency", "The parameter KmsKeyId requires the parameter Encrypted to be set.")
	}
	d.key = e.KmsKeyId
	return d.setPerformance(e.Iops, e.Throughput)
}

func (d *diskPlan) setPerformance(iops, throughput *int) *apiError {
	bounds, provisioned := iopsBounds[d.kind]
	switch {
	case iops != nil && !provisioned:
		return newAPIError("InvalidParameterCombination", "The parameter iops is not supported for %s volumes.", d.kind)
	case iops == nil && (d.kind == "io1" || d.kind == "io2"):
		return newAPIError("MissingParameter", "The parameter iops must be specified for %s volumes.", d.kind)
	case iops != nil && (*iops < bounds[0] || *iops > bounds[1]):
		return newAPIError("InvalidParameterValue", "Volume iops of %d is not between %d and %d for volume type %s.", *iops, bounds[0],
			bounds[1], d.kind)
	case throughput != nil && d.kind != "gp3":
		return newAPIError("InvalidParameterCombination", "The parameter throughput is not supported for %s volumes.", d.kind)
	case throughput != nil && (*throughput < 125 || *throughput > 2000):
		return newAPIError("InvalidParameterValue", "Volume throughput of %d is not between 125 and 2000.", *throughput)
	}
	switch d.kind {
	case "gp3":
		d.iops, d.throughput = 3000, 125
	case "gp2":
		d.iops = min(max(100, 3*d.size), 16000)
	}
	if iops != nil {
		d.iops = *iops
		// IOPS per GiB: 500 for gp3 and io2 (1,000 on Nitro), 50 for io1 (Amazon EBS User Guide, "Amazon EBS volume types").
		ratio := map[string]int{"gp3": 500, "io1": 50, "io2": 1000}[d.kind]
		if d.iops > max(ratio*d.size, bounds[0]) {
			return newAPIError("InvalidParameterValue", "Iops to volume size ratio of %d is too high; maximum is %d", d.iops/d.size, ratio)
		}
	}
	if throughput != nil {
		d.throughput = *throughput
		if 4*d.throughput > d.iops {
			return newAPIError("InvalidParameterValue", "Throughput (MiBps) to iops ratio is too high; maximum is 0.250000 MiBps per iops.")
		}
	}
	return nil
}

func (c *call) volume(id string) (*volume, *apiError) {
	if !wellFormed(id, "vol-") {
		return nil, newAPIError("InvalidVolumeID.Malformed", "Invalid id: \"%s\"", id)
	}
	for _, v := range c.server.volumes {
		if v.id == id && v.existsAt(c.staleNow) && v.existsAt(c.now) {
			return v, nil
		}
	}
	return nil, newAPIError("InvalidVolume.NotFound", "The volume '%s' does not exist.", id)
}

type describeVolumesIn struct {
	DryRun     bool
	Filters    []filter
	VolumeIds  []string
	MaxResults *int
	NextToken  *string
}

type xmlVolume struct {
	ID          string                `xml:"volumeId"`
	Size        int                   `xml:"size"`
	Snapshot    string                `xml:"snapshotId"`
	Zone        string                `xml:"availabilityZone"`
	Status      string                `xml:"status"`
	Created     string                `xml:"createTime"`
	Attachments []xmlVolumeAttachment `xml:"attachmentSet>item"`
	Tags        *xmlTags              `xml:"tagSet"`
	Type        string                `xml:"volumeType"`
	IOPS        int                   `xml:"iops,omitempty"`
	Throughput  int                   `xml:"throughput,omitempty"`
	Encrypted   bool                  `xml:"encrypted"`
	Multi       bool                  `xml:"multiAttachEnabled"`
}

type xmlVolumeAttachment struct {
	Volume   string `xml:"volumeId"`
	Instance string `xml:"instanceId"`
	Device   string `xml:"device"`
	Status   string `xml:"status"`
	Time     string `xml:"attachTime"`
	Delete   bool   `xml:"deleteOnTermination"`
}

type describeVolumesOut struct {
	Volumes []xmlVolume `xml:"volumeSet>item"`
	Next    string      `xml:"nextToken,omitempty"`
}

func (c *call) volumeFilterValues(v *volume) filterValuesFunc {
	return func(name string) ([]string, bool) {
		l := v.attachmentAt(c.staleNow)
		if field, ok := strings.CutPrefix(name, "attachment."); ok {
			known := slices.Contains([]string{"delete-on-termination", "device", "instance-id", "status"}, field)
			if !known || l == nil {
				return nil, known
			}
			return []string{map[string]string{
				"delete-on-termination": boolText(l.deleteOnTermination), "device": l.device, "instance-id": l.instance.id,
				"status": l.status(c.staleNow),
			}[field]}, true
		}
		switch name {
		case "availability-zone":
			return []string{v.zone}, true
		case "encrypted":
			return []string{boolText(v.plan.encrypted)}, true
		case "size":
			return []string{itoa(v.sizeAt(c.staleNow))}, true
		case "snapshot-id":
			return []string{v.plan.snapshot}, true
		case "status":
			return []string{v.status(c.staleNow)}, true
		case "volume-id":
			return []string{v.id}, true
		case "volume-type":
			return []string{v.plan.kind}, true
		}
		return nil, false
	}
}

func describeVolumes(c *call, in *describeVolumesIn) (any, *apiError) {
	p := page{in.MaxResults, in.NextToken}
	if apiErr := c.rejectIDsWithPaging(in.VolumeIds, p, "volumeIds"); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := c.checkFilters(in.Filters, c.volumeFilterValues(new(volume))); apiErr != nil {
		return nil, apiErr
	}
	found, apiErr := byIDs(in.VolumeIds, c.volume, c.server.volumes, func(v *volume) bool { return v.existsAt(c.staleNow) })
	if apiErr != nil {
		return nil, apiErr
	}
	found = slices.DeleteFunc(found, func(v *volume) bool {
		return !c.matchesFilters(in.Filters, v.tags.at(c.staleNow), c.volumeFilterValues(v))
	})
	found, next, apiErr := paginate(c, p, [2]int{5, 1000}, found, func(v *volume) string { return v.id })
	if apiErr != nil {
		return nil, apiErr
	}
	out := describeVolumesOut{Next: next}
	for _, v := range found {
		out.Volumes = append(out.Volumes, v.xml(c.staleNow))
	}
	return out, nil
}

func (v *volume) xml(t time.Time) xmlVolume {
	x := xmlVolume{
		ID: v.id, Size: v.sizeAt(t), Snapshot: v.plan.snapshot, Zone: v.zone, Status: v.status(t), Created: formatTime(v.created),
		Tags: tagSet(v.tags.at(t)), Type: v.plan.kind, IOPS: v.plan.iops, Throughput: v.plan.throughput, Encrypted: v.plan.encrypted,
	}
	if l := v.attachmentAt(t); l != nil {
		x.Attachments = []xmlVolumeAttachment{v.attachmentXML(l, t)}
	}
	return x
}

func (v *volume) attachmentXML(l *attachment, t time.Time) xmlVolumeAttachment {
	return xmlVolumeAttachment{v.id, l.instance.id, l.device, l.status(t), formatTime(l.since), l.deleteOnTermination}
}

type deleteVolumeIn struct {
	DryRun   bool
	VolumeId string
}

func deleteVolume(c *call, in *deleteVolumeIn) (any, *apiError) {
	v, apiErr := c.volume(in.VolumeId)
	if apiErr != nil {
		return nil, apiErr
	}
	if l := v.attachmentAt(c.now); l != nil {
		return nil, newAPIError("VolumeInUse", "Volume %s is currently attached to %s", v.id, l.instance.id)
	}
	v.deleted = c.now
	return successOut{true}, nil
}

// Volumes returns the volumes that exist, sorted by ID.
func (s *Server) Volumes() []Volume {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	var out []Volume
	for _, v := range s.volumes {
		if !v.existsAt(now) {
			continue
		}
		x := Volume{
			ID: v.id, Type: v.plan.kind, State: v.status(now), Zone: v.zone, Size: v.sizeAt(now), IOPS: v.plan.iops,
			Encrypted: v.plan.encrypted, Key: v.plan.key, Tags: v.tags.at(now),
		}
		if l := v.attachmentAt(now); l != nil {
			x.Instance, x.Device, x.DeleteOnTermination = l.instance.id, l.device, l.deleteOnTermination
		}
		out = append(out, x)
	}
	slices.SortFunc(out, func(a, b Volume) int { return strings.Compare(a.ID, b.ID) })
	return out
}
