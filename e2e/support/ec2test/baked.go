package ec2test

import (
	"fmt"
	"regexp"
	"slices"
	"time"
)

// snapshot is the EBS snapshot that CreateImage takes of an instance's root volume.
type snapshot struct {
	id, description string
	image           *image
	volume          *volume
	tags            tagLog
	deleted         time.Time
}

// hasEnded reports whether end has been reached at time t. A zero end means never.
func hasEnded(end, t time.Time) bool { return !end.IsZero() && !t.Before(end) }

// existsAt reports whether the image is registered at time t. For the built-in images, which have no ready time, the creation date is
// ignored.
func (i *image) existsAt(t time.Time) bool {
	return !hasEnded(i.deregistered, t) && (i.ready.IsZero() || !t.Before(i.Created))
}

func (i *image) stateAt(t time.Time) string {
	if t.Before(i.ready) {
		return "pending"
	}
	return i.State
}

func (n *snapshot) existsAt(t time.Time) bool {
	return !t.Before(n.image.Created) && !hasEnded(n.deleted, t)
}

// PowerOff simulates a shutdown by the guest. The instance stops, unless it is a spot instance or was launched to terminate on
// shutdown.
func (s *Server) PowerOff(id string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, err := s.liveInstance(id)
	switch {
	case err != nil:
	case i.terminatesOnShutdown || i.spot != nil:
		s.terminate(i, time.Now(), "Client.InstanceInitiatedShutdown", "Instance initiated shutdown")
	default:
		i.poweredOff = time.Now()
	}
	return err
}

// FailImages sets whether the images that CreateImage makes end up in the state "failed".
func (s *Server) FailImages(fail bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failImages = fail
}

// Stored returns the IDs of the images and snapshots that CreateImage has made and that still exist.
func (s *Server) Stored() (ids []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, n := range s.snapshots {
		if n.image.deregistered.IsZero() {
			ids = append(ids, n.image.ID)
		}
		if n.deleted.IsZero() {
			ids = append(ids, n.id)
		}
	}
	return ids
}

// ImageSources maps the ID of each image that CreateImage has made to the ID of the volume that it was made from.
func (s *Server) ImageSources() map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	sources := make(map[string]string)
	for _, n := range s.snapshots {
		sources[n.image.ID] = n.volume.id
	}
	return sources
}

type createImageIn struct {
	DryRun, NoReboot  bool
	InstanceId, Name  string
	TagSpecifications []tagSpec
}

type createImageOut struct {
	ID string `xml:"imageId"`
}

var imageName = regexp.MustCompile(`^[-\w()\[\] ./'@]{3,128}$`)

// createImage captures an instance's root volume as an image, which is pending for Config.BootTime.
func createImage(c *call, in *createImageIn) (any, *apiError) {
	s := c.server
	i, apiErr := c.instance(in.InstanceId)
	if apiErr != nil {
		return nil, apiErr
	}
	tags, apiErr := tagsFor(in.TagSpecifications, "image", "snapshot")
	switch state := s.state(i, c.now); {
	case apiErr != nil:
		return nil, apiErr
	case !imageName.MatchString(in.Name):
		return nil, c.violation("InvalidAMIName.Malformed", "AMI names must be between 3 and 128 characters long")
	case state != "running" && state != "stopped":
		return nil, newAPIError("InvalidParameterValue", "Instance is not in state 'running' or 'stopped'")
	}
	for _, other := range s.images {
		if other.Name == in.Name && other.Owner == s.config.Account && other.existsAt(c.now) {
			return nil, newAPIError("InvalidAMIName.Duplicate", "AMI name %s is already in use by AMI %s", in.Name, other.ID)
		}
	}
	s.putImage(Image{Name: in.Name, Architecture: i.image.Architecture, Created: c.now, RootSize: i.disks[0].sizeAt(c.now)})
	newImage := s.images[len(s.images)-1]
	newImage.root = i.image.root
	newImage.ready = c.now.Add(s.config.BootTime)
	newImage.tags = tags["image"]
	if s.failImages {
		newImage.State = "failed"
	}
	s.snapshots = append(s.snapshots, &snapshot{
		id: newImage.snapshot, description: fmt.Sprintf("Created by CreateImage(%s) for %s", i.id, newImage.ID), image: newImage,
		volume: i.disks[0], tags: newTags(c.now, tags["snapshot"]),
	})
	return createImageOut{newImage.ID}, nil
}

type deregisterImageIn struct {
	DryRun  bool
	ImageId string
}

func deregisterImage(c *call, in *deregisterImageIn) (any, *apiError) {
	i, apiErr := c.image(in.ImageId)
	switch {
	case apiErr != nil:
		return nil, apiErr
	case i.Owner != c.server.config.Account:
		return nil, c.violation("AuthFailure", "Not authorized for image:"+i.ID)
	case !i.existsAt(c.now):
		return nil, newAPIError("InvalidAMIID.Unavailable", "The image ID '%s' is no longer available", i.ID)
	}
	i.deregistered = c.now
	return successOut{true}, nil
}

type describeSnapshotsIn struct {
	DryRun     bool
	OwnerIds   []string
	Filters    []filter
	MaxResults *int
	NextToken  *string
}

type xmlSnapshot struct {
	ID          string   `xml:"snapshotId"`
	Status      string   `xml:"status"`
	Started     string   `xml:"startTime"`
	Owner       string   `xml:"ownerId"`
	Size        int      `xml:"volumeSize"`
	Description string   `xml:"description"`
	Tags        *xmlTags `xml:"tagSet"`
}

type describeSnapshotsOut struct {
	Snapshots []xmlSnapshot `xml:"snapshotSet>item"`
	Next      string        `xml:"nextToken,omitempty"`
}

func (n *snapshot) filterValues(name string) ([]string, bool) {
	return []string{n.id}, name == "snapshot-id"
}

func describeSnapshots(c *call, in *describeSnapshotsIn) (any, *apiError) {
	if apiErr := c.checkFilters(in.Filters, new(snapshot).filterValues); apiErr != nil {
		return nil, apiErr
	}
	found := slices.DeleteFunc(slices.Clone(c.server.snapshots), func(n *snapshot) bool {
		return !n.existsAt(c.staleNow) || !c.matchesOwners(n.image, in.OwnerIds) ||
			!c.matchesFilters(in.Filters, n.tags.at(c.staleNow), n.filterValues)
	})
	found, next, apiErr := paginate(c, page{in.MaxResults, in.NextToken}, [2]int{5, 1000}, found, func(n *snapshot) string { return n.id })
	if apiErr != nil {
		return nil, apiErr
	}
	out := describeSnapshotsOut{Next: next}
	for _, n := range found {
		status := map[string]string{"pending": "pending", "available": "completed", "failed": "error"}[n.image.stateAt(c.staleNow)]
		out.Snapshots = append(out.Snapshots, xmlSnapshot{
			n.id, status, formatTime(n.image.Created), n.image.Owner, n.image.RootSize, n.description, tagSet(n.tags.at(c.staleNow)),
		})
	}
	return out, nil
}

type deleteSnapshotIn struct {
	DryRun     bool
	SnapshotId string
}

// deleteSnapshot deletes a snapshot unless its image is registered. That check is eventually consistent, so the call can still fail
// shortly after the image was deregistered.
func deleteSnapshot(c *call, in *deleteSnapshotIn) (any, *apiError) {
	at := slices.IndexFunc(c.server.snapshots, func(n *snapshot) bool { return n.id == in.SnapshotId && n.existsAt(c.now) })
	if at < 0 {
		return nil, newAPIError("InvalidSnapshot.NotFound", "The snapshot '%s' does not exist.", in.SnapshotId)
	}
	n := c.server.snapshots[at]
	if !hasEnded(n.image.deregistered, c.staleNow) {
		return nil, newAPIError("InvalidSnapshot.InUse", "The snapshot %s is currently in use by %s", n.id, n.image.ID)
	}
	n.deleted = c.now
	return successOut{true}, nil
}
