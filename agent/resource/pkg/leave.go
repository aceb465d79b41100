package pkg

import (
	"context"
	"errors"
	"time"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
	"github.com/provisionr/provisionr/agent/resource/internal/shipped"
)

// leaveLimits are short where giving up does no harm, because a person waits.
var leaveLimits = limits{update: time.Minute, lock: time.Minute, transaction: defaultLimits.transaction, configure: defaultLimits.configure}

// leave gives the machine its time daemon back, and lets unattended-upgrades move pinned packages again. It also cleans up after a
// transaction that the end of the agent has cut short, but does not complete it, which may need the network.
func leave(ctx context.Context, blank *desired.State, h *host.Host) (string, error) {
	if err := errors.Join(allowServices(h), shipped.Forget(h), conffile.Remove(h, packager.PinnedPath)); err != nil {
		return "", err
	}
	p := newPackages(blank, h, leaveLimits)
	if !conffile.Exists(h, statusPath) {
		p.manager = &dnf{host: h, limits: leaveLimits} // Without a cache, the state does not name the distribution.
	} else if c, err := p.compare(ctx); err == nil && c.repair {
		return "an installation of packages is unfinished: run `dpkg --configure -a` and `apt-get -f install`", nil
	}
	return p.restoreTimeDaemon(ctx)
}
