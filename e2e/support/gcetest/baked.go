package gcetest

import (
	"slices"
	"strings"
	"time"

	"google.golang.org/api/compute/v1"
)

// PowerOff simulates a shutdown by the guest, after which Google does not restart an instance. It reports whether the instance exists.
func (s *Server) PowerOff(name string) bool {
	return s.Change(name, func(i *compute.Instance) { i.Status, i.LastStopTimestamp = "TERMINATED", time.Now().Format(timeFormat) })
}

// MadeImages returns the existing images that were made from a disk.
func (s *Server) MadeImages() (all []compute.Image) {
	s.locked(func() {
		for _, i := range s.images {
			if i.SourceDisk != "" {
				all = append(all, *i)
			}
		}
	})
	return all
}

// insertImage creates an image from a disk. If the IMAGES quota is exhausted, the operation fails and no image is created.
func (s *Server) insertImage(c *call) (any, *apiError) {
	if o, apiErr := s.replayedOperation(c); o != nil || apiErr != nil {
		return operationOf(o), apiErr
	}
	image := new(compute.Image)
	if apiErr := c.decode(image); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := checkLabels("resource.labels", image.Labels); apiErr != nil {
		return nil, apiErr
	}
	link := s.link("global/images/" + image.Name)
	source := s.disksByKey[strings.TrimPrefix(s.link(image.SourceDisk), s.link("zones/"))]
	if _, exists := find(s.images, link, imageLink); exists {
		return nil, errorf(409, "alreadyExists", "The resource '%s' already exists", link[len(linkBase):])
	}
	if source == nil {
		return nil, notFound(s.link(image.SourceDisk))
	}
	for _, user := range source.Users {
		if i := s.byName[source.zone+"/"+user[strings.LastIndexByte(user, '/')+1:]]; i.Status != "TERMINATED" {
			return nil, errorf(400, "resourceInUseByAnotherResource", "The disk resource '%s' is already being used by '%s'", source.Name, user)
		}
	}
	image.Kind, image.Id, image.SelfLink = "compute#image", s.nextID(), link
	image.Status = "PENDING"
	image.CreationTimestamp = c.now.Format(timeFormat)
	image.DiskSizeGb = source.SizeGb
	image.SourceType = "RAW"
	if base, ok := find(s.images, source.SourceImage, imageLink); ok {
		image.Architecture, image.GuestOsFeatures = base.Architecture, base.GuestOsFeatures
	}
	o := s.startOperation(c.now, "insert", "global", link, image.Id, c.query.Get("requestId"))
	o.begin = func(time.Time) *opError {
		if limit, ok := s.quota[Global+"/IMAGES"]; ok && limit < 1 {
			return &opError{"QUOTA_EXCEEDED", 403, "Quota 'IMAGES' exceeded.  Limit: 0.0 globally."}
		}
		s.images = append(s.images, image)
		return nil
	}
	o.finish = func(time.Time) *opError {
		image.Status, image.ArchiveSizeBytes = "READY", 900<<20
		return nil
	}
	s.recordRequestID(c, o)
	return o.Operation, nil
}

func (s *Server) deleteImage(c *call) (any, *apiError) {
	link := s.link("global/images/" + c.path["image"])
	image, ok := find(s.images, link, imageLink)
	switch {
	case !ok:
		return nil, notFound(link)
	case image.Status != "READY":
		return nil, errorf(400, "resourceNotReady", "The resource '%s' is not ready", link[len(linkBase):])
	}
	image.Status = "DELETING"
	o := s.startOperation(c.now, "delete", "global", link, image.Id, "")
	o.finish = func(time.Time) *opError {
		s.images = slices.DeleteFunc(s.images, func(i *compute.Image) bool { return i == image })
		return nil
	}
	return o.Operation, nil
}
