package hetznertest

import (
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"
	"github.com/hetznercloud/hcloud-go/v2/hcloud/schema"
)

var hostName = regexp.MustCompile(`^[a-zA-Z0-9]([-a-zA-Z0-9]{0,61}[a-zA-Z0-9])?$`)

func (s *Server) listServers(r *http.Request) (any, *apiError) {
	return listByLabel(r, s.Servers, func(v *schema.Server) map[string]string { return v.Labels })
}

func (s *Server) createServer(r *http.Request) (any, *apiError) {
	request, apiErr := decode[schema.ServerCreateRequest](r)
	if apiErr != nil {
		return nil, apiErr
	}
	if request.Name == "" { // Not a violation: a client sends this to test whether its token may write.
		return nil, newAPIError(http.StatusUnprocessableEntity, hcloud.ErrorCodeInvalidInput, "invalid input in field 'name'")
	}
	request.PublicNet = cmp.Or(request.PublicNet, &schema.ServerCreatePublicNet{EnableIPv4: true, EnableIPv6: true})
	server := &schema.Server{Name: request.Name, Status: "initializing", Created: time.Now(), PrivateNet: []schema.ServerPrivateNet{}}
	if server.Labels, apiErr = parseLabels(request.Labels); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := s.setTypeAndLocation(request, server); apiErr != nil {
		return nil, apiErr
	}
	if apiErr := cmp.Or(s.checkCreateRequest(request, server.Location.Name), s.checkQuotaAndCapacity(request)); apiErr != nil {
		return nil, apiErr
	}
	server.ID = s.NewID()
	if s.config.Boot == 0 {
		server.Created = server.Created.Add(-time.Hour)
	}
	if request.PublicNet.EnableIPv4 {
		server.PublicNet.IPv4 = schema.ServerPublicNetIPv4{ID: s.NewID(), IP: netip.AddrFrom4([4]byte{203, 0, 113, byte(server.ID)}).String()}
		s.PrimaryIPs++
	}
	if request.PublicNet.EnableIPv6 {
		server.PublicNet.IPv6 = schema.ServerPublicNetIPv6{ID: s.NewID(), IP: "2001:db8::/64"}
		s.PrimaryIPs++
	}
	for _, f := range request.Firewalls {
		server.PublicNet.Firewalls = append(server.PublicNet.Firewalls, schema.ServerFirewall{ID: f.Firewall, Status: "applied"})
	}
	for _, id := range request.Volumes {
		s.Volumes[id].Server = &server.ID
		server.Volumes = append(server.Volumes, id)
	}
	s.Servers[server.ID], s.Created[server.ID] = server, request
	answer := schema.ServerCreateResponse{Server: *server}
	if len(request.SSHKeys) == 0 {
		answer.RootPassword = new("a-password-for-root")
	}
	failure := s.FailCreation
	s.FailCreation = ""
	answer.Action = s.startAction("create_server", server.ID, 4, func(a *schema.Action) {
		server.Status = "off"
		for _, id := range request.Networks {
			server.PrivateNet = append(server.PrivateNet, schema.ServerPrivateNet{Network: id, IP: s.freeAddress(id)})
		}
		if failure != "" {
			a.Status, a.Error = "error", &schema.ActionError{Code: failure, Message: "the server could not be created"}
			s.remove(server)
		}
	})
	if request.StartAfterCreate == nil || *request.StartAfterCreate {
		answer.NextActions = []schema.Action{s.start(server, 5)}
	}
	return answer, nil
}

// setTypeAndLocation sets a new server's type and location, and checks that they are compatible with each other and with the image.
func (s *Server) setTypeAndLocation(request schema.ServerCreateRequest, server *schema.Server) *apiError {
	t := slices.IndexFunc(s.Types, func(t schema.ServerType) bool {
		return t.Name == request.ServerType.Name || t.ID == request.ServerType.ID
	})
	l := slices.IndexFunc(locations, func(l schema.Location) bool {
		return request.Location == l.Name || request.Location == fmt.Sprint(l.ID)
	})
	i := slices.IndexFunc(s.Images, func(i schema.Image) bool { return i.ID == request.Image.ID })
	notReady := i >= 0 && s.Images[i].Status != "available"
	if notReady || slices.Contains(s.deletedImages, request.Image.ID) {
		return newAPIError(http.StatusUnprocessableEntity, hcloud.ErrorCodeInvalidInput, "image not found")
	}
	if t < 0 || l < 0 || i < 0 {
		return violation("no such type, location or image")
	}
	// The real API embeds the whole type and image in each server. The fake does not, because that would dominate the time of large
	// tests.
	server.ServerType, server.Location = schema.ServerType{ID: s.Types[t].ID, Name: s.Types[t].Name}, locations[l]
	site := slices.IndexFunc(s.Types[t].Locations, func(l schema.ServerTypeLocation) bool { return l.ID == server.Location.ID })
	switch {
	case site < 0:
		return violation("unsupported location for server type")
	case s.Images[i].Architecture != s.Types[t].Architecture || int(s.Images[i].DiskSize) > s.Types[t].Disk:
		return violation("the image does not fit the server type")
	case !s.Types[t].Locations[site].Available:
		return unavailable()
	}
	return nil
}

func unavailable() *apiError {
	return newAPIError(http.StatusPreconditionFailed, hcloud.ErrorCodeResourceUnavailable, "error during placement")
}

// checkCreateRequest validates a request's fields and the resources that it attaches to the server.
func (s *Server) checkCreateRequest(request schema.ServerCreateRequest, location string) *apiError {
	public := request.PublicNet.EnableIPv4 || request.PublicNet.EnableIPv6
	switch {
	case !hostName.MatchString(request.Name), len(request.UserData) > 32<<10:
		return violation("name %q with %d bytes of user-data", request.Name, len(request.UserData))
	case !public && (len(request.Networks) == 0 || len(request.Firewalls) > 0):
		return violation("a server without a public interface needs a network and takes no firewall")
	case len(request.Firewalls) > 5, len(request.Volumes) > 16:
		return violation("too many firewalls or volumes")
	case slices.ContainsFunc(request.SSHKeys, func(id int64) bool { return id != keyID }), cmp.Or(request.PlacementGroup, groupID) != groupID:
		return notFound("SSH key or placement group")
	case slices.ContainsFunc(request.Firewalls, func(f schema.ServerCreateFirewalls) bool { return s.Firewalls[f.Firewall] == nil }):
		return notFound("firewall")
	}
	for _, other := range s.Servers {
		if other.Name == request.Name {
			return nameTakenError()
		}
	}
	for _, id := range request.Volumes {
		if apiErr := s.checkAttachable(s.Volumes[id], location); apiErr != nil {
			return apiErr
		}
	}
	return nil
}

func (s *Server) checkQuotaAndCapacity(request schema.ServerCreateRequest) *apiError {
	full := s.Quota >= 0 && len(s.Servers) >= s.Quota
	for _, id := range request.Networks {
		if !slices.ContainsFunc(s.Networks, func(n schema.Network) bool { return n.ID == id }) {
			return notFound("network")
		}
		full = full || len(s.members(id)) >= s.config.NetworkSize
	}
	switch {
	case full:
		return newAPIError(http.StatusForbidden, hcloud.ErrorCodeResourceLimitExceeded, "server limit reached")
	case s.Capacity >= 0 && len(s.Servers) >= s.Capacity:
		return unavailable()
	}
	return nil
}

// freeAddress returns the lowest unused address in a network's first subnet.
func (s *Server) freeAddress(network int64) string {
	used := map[string]bool{}
	for _, server := range s.Servers {
		for _, private := range server.PrivateNet {
			used[private.IP] = true
		}
	}
	n := s.Networks[slices.IndexFunc(s.Networks, func(n schema.Network) bool { return n.ID == network })]
	address := netip.MustParsePrefix(n.Subnets[0].IPRange).Addr().Next().Next()
	for used[address.String()] {
		address = address.Next()
	}
	return address.String()
}

// idleServer returns the server that the request names, and an error if a running action has locked it.
func (s *Server) idleServer(r *http.Request) (*schema.Server, *apiError) {
	server, apiErr := byID(r, s.Servers)
	if apiErr != nil {
		return nil, apiErr
	}
	return server, s.checkUnlocked(server.ID)
}

func (s *Server) deleteServer(r *http.Request) (any, *apiError) {
	server, apiErr := s.idleServer(r)
	if apiErr != nil {
		return nil, apiErr
	}
	if server.Protection.Delete {
		return nil, newAPIError(http.StatusLocked, hcloud.ErrorCodeProtected, "server deletion is protected")
	}
	if server.Status == "running" {
		s.PowerCuts++
	}
	server.Status = "deleting"
	return schema.ServerDeleteResponse{Action: s.startAction("delete_server", server.ID, 1, func(*schema.Action) { s.remove(server) })}, nil
}

// remove detaches a server's volumes, and deletes it with the primary IPs that were created for it.
func (s *Server) remove(server *schema.Server) {
	delete(s.Servers, server.ID)
	for _, b := range s.balancers {
		b.removeServer(server.ID)
	}
	for _, id := range server.Volumes {
		s.Volumes[id].Server = nil
	}
	for _, id := range []int64{server.PublicNet.IPv4.ID, server.PublicNet.IPv6.ID} {
		if id != 0 {
			s.PrimaryIPs--
		}
	}
}

func (s *Server) resetServer(r *http.Request) (any, *apiError) {
	server, apiErr := s.idleServer(r)
	if apiErr != nil {
		return nil, apiErr
	}
	s.Resets[server.ID]++
	return schema.ServerActionResetResponse{Action: s.startAction("reset_server", server.ID, 1, noEffect)}, nil
}

func (s *Server) getServer(r *http.Request) (any, *apiError) {
	server, apiErr := byID(r, s.Servers)
	if apiErr != nil {
		return nil, apiErr
	}
	return schema.ServerGetResponse{Server: *server}, nil
}

// shutDown asks the guest to power off. The returned action finishes when the request is delivered, well before the server is off.
func (s *Server) shutDown(r *http.Request) (any, *apiError) {
	server, apiErr := s.idleServer(r)
	if apiErr != nil {
		return nil, apiErr
	}
	s.AskedToShutDown[server.ID] = true
	s.startAction("guest", 0, 4, func(*schema.Action) {
		if server.Status == "running" && !s.config.RealGuests {
			server.Status = "off"
		}
	})
	return schema.ServerActionShutdownResponse{Action: s.startAction("shutdown_server", server.ID, 1, noEffect)}, nil
}

func (s *Server) powerOn(r *http.Request) (any, *apiError) {
	server, apiErr := s.idleServer(r)
	if apiErr != nil {
		return nil, apiErr
	}
	return schema.ServerActionPoweronResponse{Action: s.start(server, 1)}, nil
}

func (s *Server) start(server *schema.Server, fifths time.Duration) schema.Action {
	delete(s.AskedToShutDown, server.ID)
	return s.startAction("start_server", server.ID, fifths, func(*schema.Action) { server.Status = "running" })
}
