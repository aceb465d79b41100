package openstack

import (
	"context"
	"net/http"
	"strings"

	"github.com/gophercloud/gophercloud/v2/openstack/compute/v2/servers"

	"github.com/provisionr/provisionr/server/provider"
)

const consoleLines = 1000

// ReadConsole returns the tail of the server's console log, or Nova's fault message for a failed server.
func (s *session) ReadConsole(ctx context.Context, server *servers.Server) (string, error) {
	if why := strings.Join(strings.Fields(server.Fault.Message), " "); server.Status == "ERROR" && why != "" {
		return "server " + server.ID + " is in error: " + why + "\n", nil
	}
	text, err := servers.ShowConsoleOutput(ctx, s.compute, server.ID, servers.ShowConsoleOutputOpts{Length: consoleLines}).Extract()
	switch statusCode(err) {
	case http.StatusNotFound: // the server was just deleted, or never had a console
		return "", provider.Errorf(provider.NotFound, "openstack: server %s has no console output", server.ID)
	case http.StatusConflict:
		return "", provider.Errorf(provider.Unknown, "openstack: server %s has no console output yet", server.ID)
	case http.StatusNotImplemented:
		return "", provider.Errorf(provider.Invalid, "openstack: the cloud's hypervisor keeps no console output")
	}
	return text, classify(err, "reading the console of server "+server.ID)
}
