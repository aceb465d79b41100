package pkg

import (
	"context"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// leave cleans up after a transaction that the end of the agent has cut short. Completing it may need the network.
func leave(ctx context.Context, blank *desired.State, h *host.Host) (string, error) {
	if err := allowServices(h); err != nil || !conffile.Exists(h, "/var/lib/dpkg/status") {
		return "", err
	}
	if c, err := newPackages(blank, h, defaultLimits).compare(ctx); err == nil && c.repair {
		return "an installation of packages is unfinished: run `dpkg --configure -a` and `apt-get -f install`", nil
	}
	return "", nil
}
