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

// leaveLimits are the timeouts for leave. An operator is waiting, so they are short for the steps that are safe to abort.
var leaveLimits = limits{update: time.Minute, lock: time.Minute, transaction: defaultLimits.transaction, configure: defaultLimits.configure}

// leave runs when the machine leaves its cluster. It restores the time daemon that chrony replaced, and lets unattended-upgrades
// upgrade pinned packages again. The returned string, if any, is a message for the operator.
//
// If the agent stopped during a package transaction, leave removes the policy-rc.d script that blocks service starts. It does not
// complete the transaction, because that may need the network.
func leave(ctx context.Context, blank *desired.State, h *host.Host) (string, error) {
	// shipped.Forget deletes the agent's records about the files of packages.
	if err := errors.Join(allowServices(h), shipped.Forget(h), conffile.Remove(h, packager.PinnedPath)); err != nil {
		return "", err
	}
	p := newPackages(blank, h, leaveLimits)
	if !conffile.Exists(h, statusPath) {
		p.manager = &dnf{host: h, limits: leaveLimits} // The distribution is unknown if no desired state was cached.
	} else if c, err := p.compare(ctx); err == nil && c.repair {
		return "an installation of packages is unfinished: run `dpkg --configure -a` and `apt-get -f install`", nil
	}
	return p.restoreTimeDaemon(ctx)
}
