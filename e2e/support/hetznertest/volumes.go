package hetznertest

import (
	"cmp"
	"net/http"
	"regexp"
	"slices"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

var volumeName = regexp.MustCompile(`^[a-zA-Z0-9]([-_.a-zA-Z0-9]{0,62}[a-zA-Z0-9])?$`)

func (s *Server) listVolumes(r *http.Request) (any, *apiError) {
	return listByLabel(r, s.Volumes, func(v *schema.Volume) map[string]string { return v.Labels })
}

func (s *Server) getVolume(r *http.Request) (any, *apiError) {
	v, apiErr := byID(r, s.Volumes)
	if apiErr != nil {
		return nil, apiErr
	}
	return schema.VolumeGetResponse{Volume: *v}, nil
}

// createVolume creates a volume and attaches it to a server. The fake does not support creating an unattached volume.
func (s *Server) createVolume(r *http.Request) (any, *apiError) {
	request, apiErr := decode[schema.VolumeCreateRequest](r)
	labels, malformed := parseLabels(request.Labels)
	if apiErr := cmp.Or(apiErr, malformed); apiErr != nil {
		return nil, apiErr
	}
	validSize := 10 <= request.Size && request.Size <= 10240
	supported := request.Server != nil && request.Format == nil
	if !volumeName.MatchString(request.Name) || !validSize || !supported {
		return nil, violation("volume %q of %d GB, without a server or with a file system", request.Name, request.Size)
	}
	if slices.ContainsFunc(sortedByID(s.Volumes), func(v *schema.Volume) bool { return v.Name == request.Name }) {
		return nil, nameTakenError()
	}
	server, apiErr := s.serverForAttach(*request.Server)
	if apiErr != nil {
		return nil, apiErr
	}
	v := &schema.Volume{
		ID: s.NewID(), Name: request.Name, Size: request.Size, Labels: labels, Location: server.Location, Status: "creating",
	}
	s.Volumes[v.ID] = v
	answer := schema.VolumeCreateResponse{Volume: *v}
	answer.Action = new(s.startAction("create_volume", v.ID, 1, func(*schema.Action) { v.Status = "available" }))
	answer.NextActions = []schema.Action{s.attach(v, server)}
	return answer, nil
}

// serverForAttach returns the server with the given ID, and an error if it is locked or has the maximum number of volumes.
func (s *Server) serverForAttach(id int64) (*schema.Server, *apiError) {
	switch server := s.Servers[id]; {
	case server == nil:
		return nil, notFound("server")
	case len(server.Volumes) >= 16:
		return nil, violation("a server takes 16 volumes")
	default:
		return server, s.checkUnlocked(id)
	}
}

// checkAttachable returns an error unless v, which may be nil, can be attached to a server in the given location.
func (s *Server) checkAttachable(v *schema.Volume, location string) *apiError {
	switch {
	case v == nil:
		return notFound("volume")
	case v.Location.Name != location:
		return violation("the volume is in another location")
	case v.Server != nil:
		return newAPIError(http.StatusConflict, hcloud.ErrorCodeVolumeAlreadyAttached, "volume is attached to a server")
	}
	return s.checkUnlocked(v.ID)
}

func (s *Server) attach(v *schema.Volume, server *schema.Server) schema.Action {
	v.Server = &server.ID
	server.Volumes = append(server.Volumes, v.ID)
	return s.startAction("attach_volume", server.ID, 1, noEffect)
}

func (s *Server) attachVolume(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.VolumeActionAttachVolumeRequest](r)
	v, missing := byID(r, s.Volumes)
	server, busy := s.serverForAttach(request.Server)
	if apiErr := cmp.Or(malformed, missing, busy); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := s.checkAttachable(v, server.Location.Name); apiErr != nil {
		return nil, apiErr
	}
	return schema.VolumeActionAttachVolumeResponse{Action: s.attach(v, server)}, nil
}

func (s *Server) resizeVolume(r *http.Request) (any, *apiError) {
	request, malformed := decode[schema.VolumeActionResizeVolumeRequest](r)
	v, missing := byID(r, s.Volumes)
	if apiErr := cmp.Or(malformed, missing); apiErr != nil {
		return nil, apiErr
	}
	if request.Size <= v.Size || request.Size > 10240 {
		return nil, violation("a volume of %d GB cannot get %d", v.Size, request.Size)
	}
	if apiErr := s.checkUnlocked(v.ID); apiErr != nil {
		return nil, apiErr
	}
	v.Size = request.Size
	return schema.VolumeActionResizeVolumeResponse{Action: s.startAction("resize_volume", v.ID, 1, noEffect)}, nil
}

func (s *Server) deleteVolume(r *http.Request) (any, *apiError) {
	v, apiErr := byID(r, s.Volumes)
	switch {
	case apiErr != nil:
		return nil, apiErr
	case v.Server != nil:
		return nil, violation("the volume is attached")
	}
	if apiErr := s.checkUnlocked(v.ID); apiErr != nil {
		return nil, apiErr
	}
	delete(s.Volumes, v.ID)
	return nil, nil
}
