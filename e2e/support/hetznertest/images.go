package hetznertest

import (
	"net/http"
	"slices"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

// maxSnapshots is a new project's limit (Hetzner Docs, "Backups/Snapshots").
const maxSnapshots = 30

// Snapshots returns the number of snapshots, the images that were created from servers.
func (p *Project) Snapshots() int {
	return len(slices.DeleteFunc(slices.Clone(p.Images), func(i schema.Image) bool { return i.Type != "snapshot" }))
}

func (s *Server) imagesByID() map[int64]*schema.Image {
	all := map[int64]*schema.Image{}
	for n, i := range s.Images {
		all[i.ID] = &s.Images[n]
	}
	return all
}

// createImage takes a snapshot of a server. The snapshot can boot only on a disk at least as large as that server's. The request is not
// idempotent.
func (s *Server) createImage(r *http.Request) (any, *apiError) {
	request, apiErr := decode[schema.ServerActionCreateImageRequest](r)
	if apiErr != nil {
		return nil, apiErr
	}
	server, apiErr := s.idleServer(r)
	if apiErr != nil {
		return nil, apiErr
	}
	labels, apiErr := parseLabels(request.Labels)
	switch {
	case apiErr != nil:
		return nil, apiErr
	case request.Type == nil || *request.Type != "snapshot" || request.Description == nil:
		return nil, violation("only snapshots with a description outlive their server and can be told apart")
	case s.Snapshots() >= maxSnapshots:
		return nil, newAPIError(http.StatusForbidden, hcloud.ErrorCodeResourceLimitExceeded, "snapshot limit reached")
	}
	t := s.Types[slices.IndexFunc(s.Types, func(t schema.ServerType) bool { return t.ID == server.ServerType.ID })]
	image := schema.Image{
		ID: s.NewID(), Type: "snapshot", Status: "creating", Description: *request.Description, Labels: labels, Created: new(time.Now()),
		Architecture: t.Architecture, DiskSize: float32(t.Disk), CreatedFrom: &schema.ImageCreatedFrom{ID: server.ID, Name: server.Name},
	}
	s.Images = append(s.Images, image)
	return schema.ServerActionCreateImageResponse{Image: image, Action: s.startAction("create_image", server.ID, 2, func(*schema.Action) {
		made := s.imagesByID()[image.ID]
		made.Status, made.ImageSize = "available", new(float32(1.4))
	})}, nil
}

func (s *Server) getImage(r *http.Request) (any, *apiError) {
	image, apiErr := byID(r, s.imagesByID())
	if apiErr != nil {
		return nil, apiErr
	}
	return schema.ImageGetResponse{Image: *image}, nil
}

func (s *Server) deleteImage(r *http.Request) (any, *apiError) {
	image, apiErr := byID(r, s.imagesByID())
	switch {
	case apiErr != nil:
		return nil, apiErr
	case image.Type != "snapshot":
		return nil, violation("only snapshots can be deleted")
	case image.Status == "creating":
		return nil, newAPIError(http.StatusLocked, hcloud.ErrorCodeLocked, "another action is running")
	}
	id := image.ID
	s.Images = slices.DeleteFunc(s.Images, func(i schema.Image) bool { return i.ID == id })
	s.deletedImages = append(s.deletedImages, id)
	return nil, nil
}
