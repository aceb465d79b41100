package openstack

import (
	"cmp"
	"context"
	"net/http"
	"slices"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"
	"github.com/gophercloud/gophercloud/v2/openstack/networking/v2/ports"
	"github.com/gophercloud/gophercloud/v2/pagination"
)

// allPages collects all pages of a list. It returns no partial result.
func allPages[T any](ctx context.Context, pager pagination.Pager, extract func(pagination.Page) ([]T, error)) ([]T, error) {
	var all []T
	err := pager.EachPage(ctx, func(_ context.Context, page pagination.Page) (bool, error) {
		items, err := extract(page)
		all = append(all, items...)
		return true, err
	})
	if err != nil {
		return nil, err
	}
	return all, nil
}

// servers lists the cluster's servers, or those of one machine. It filters by tag if supported, but always checks the metadata,
// because Nova ignores unknown filters.
func (s *session) servers(ctx context.Context, machineID string) ([]servers.Server, error) {
	opts := servers.ListOpts{Limit: listPage}
	if s.supportsTags {
		opts.Tags = tag(keyCluster, s.cluster)
		if machineID != "" {
			opts.Tags += "," + tag(keyMachine, machineID)
		}
	}
	all, err := s.allServers(ctx, opts)
	if err != nil {
		return nil, classify(err, "listing servers")
	}
	return slices.DeleteFunc(all, func(server servers.Server) bool { return !s.owns(&server, machineID) }), nil
}

// allServers returns each server of a list once. Nova briefly has two records of a server that it is scheduling, which can appear on
// different pages. If both fall on one page, Nova drops one, takes the shortened page for the last, and omits the link to the next. So a
// list with such a server is continued from its end.
func (s *session) allServers(ctx context.Context, opts servers.ListOpts) (all []servers.Server, _ error) {
	seen := map[string]bool{}
	for mayContinue := true; mayContinue; {
		found, err := allPages(ctx, servers.List(s.compute, opts), servers.ExtractServers)
		if err != nil {
			return nil, err
		}
		mayContinue = false
		for _, server := range found {
			if !seen[server.ID] {
				all, mayContinue = append(all, server), mayContinue || isScheduling(&server)
			}
			seen[server.ID], opts.Marker = true, server.ID
		}
	}
	return all, nil
}

// ports lists the cluster's ports, or those of one machine.
func (s *session) ports(ctx context.Context, machineID string) ([]ports.Port, error) {
	opts := ports.ListOpts{Description: s.clusterDescription(), Limit: listPage}
	if machineID != "" {
		opts.Name = portPrefix + machineID
	}
	all, err := allPages(ctx, ports.List(s.network, opts), ports.ExtractPorts)
	if err != nil {
		return nil, classify(err, "listing ports")
	}
	return slices.DeleteFunc(all, func(port ports.Port) bool {
		id, ok := s.machineOfPort(&port)
		otherMachine := machineID != "" && id != machineID
		return !ok || otherMachine
	}), nil
}

// machineResources are the servers and ports of one machine, oldest first.
type machineResources struct {
	servers []servers.Server
	ports   []ports.Port
}

// findResources returns a machine's ports, and the servers that have its tag or are attached to those ports.
func (s *session) findResources(ctx context.Context, machineID string) (machineResources, error) {
	var found machineResources
	var err error
	// List ports first. A port is created before its server, so a concurrent new server is found by its port or its tag.
	if found.ports, err = s.ports(ctx, machineID); err != nil {
		return found, err
	}
	if found.servers, err = s.servers(ctx, machineID); err != nil {
		return found, err
	}
	for _, port := range found.ports {
		if slices.ContainsFunc(found.servers, func(server servers.Server) bool { return server.ID == port.DeviceID }) {
			continue
		}
		server, err := s.serverOfPort(ctx, &port)
		if err != nil {
			return found, err
		}
		if server != nil && s.owns(server, machineID) {
			found.servers = append(found.servers, *server)
		}
	}
	slices.SortFunc(found.servers, func(a, b servers.Server) int {
		return cmp.Or(a.Created.Compare(b.Created), cmp.Compare(a.ID, b.ID))
	})
	slices.SortFunc(found.ports, oldestFirst)
	return found, nil
}

func oldestFirst(a, b ports.Port) int {
	return cmp.Or(a.CreatedAt.Compare(b.CreatedAt), cmp.Compare(a.ID, b.ID))
}

// serverOfPort returns the server that the port belongs to, or nil. Lists omit the servers of an unreachable cell, whereas this lookup
// fails for them.
func (s *session) serverOfPort(ctx context.Context, port *ports.Port) (*servers.Server, error) {
	if port.DeviceID == "" {
		return nil, nil
	}
	server, err := servers.Get(ctx, s.compute, port.DeviceID).Extract()
	switch {
	case isNotFound(err):
		return nil, nil
	case err != nil:
		return nil, classify(err, "looking at the server of port "+port.ID)
	}
	return server, nil
}

// primary returns the server attached to one of the ports, and that port; otherwise the oldest of each. Either may be nil.
func (r machineResources) primary() (*servers.Server, *ports.Port) {
	for n := range r.ports {
		for m := range r.servers {
			if r.servers[m].ID == r.ports[n].DeviceID {
				return &r.servers[m], &r.ports[n]
			}
		}
	}
	var server *servers.Server
	var port *ports.Port
	if len(r.servers) > 0 {
		server = &r.servers[0]
	}
	if len(r.ports) > 0 {
		port = &r.ports[0]
	}
	return server, port
}

// ignoreNotFound classifies err, treating a 404 as success.
func ignoreNotFound(err error, doing string) error {
	if isNotFound(err) {
		return nil
	}
	return classify(err, doing)
}

// requestFinished reports whether the service has finished processing a failed request. After a proxy's 502 or 504 it may still be
// working.
func requestFinished(err error) bool {
	response, ok := responseOf(err)
	return ok && response.Actual != http.StatusBadGateway && response.Actual != http.StatusGatewayTimeout
}
