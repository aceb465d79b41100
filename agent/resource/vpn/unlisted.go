package vpn

import (
	"context"
	"errors"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

// unlisted is the resource that removes the WireGuard interface and its settings when the machine should not be in a VPN.
type unlisted struct {
	host *host.Host
	// keepKey keeps the private key, because the machine is only waiting for a new VPN address.
	keepKey bool
}

// Name implements converge.Resource.
func (l *unlisted) Name() string { return "vpn/" + Link }

// Traits implements converge.Resource.
func (*unlisted) Traits() converge.Traits { return converge.Traits{} }

// Check implements converge.Resource.
func (l *unlisted) Check(context.Context) (converge.Change, error) {
	if conffile.Exists(l.host, installedPath) {
		return converge.Change{Diff: "interface " + Link + ": exists, wanted absent"}, nil
	}
	if !l.keepKey && conffile.Exists(l.host, keyPath) {
		return converge.Change{Diff: keyPath + ": exists, wanted absent"}, nil
	}
	return converge.Change{}, nil
}

// Apply implements converge.Resource. It removes installedPath and the key last, so that an interrupted removal is retried.
func (l *unlisted) Apply(ctx context.Context) error {
	h := l.host
	if conffile.Exists(h, unitPath) {
		if u, err := h.Units.Unit(ctx, unit); err != nil {
			return err
		} else if u.Active != "inactive" {
			if err := h.Units.Stop(ctx, unit); err != nil {
				return err
			}
		}
		if err := conffile.Remove(h, unitPath); err != nil {
			return err
		}
		if err := h.Units.DaemonReload(ctx); err != nil {
			return err
		}
	}
	if conffile.Exists(h, installedPath) {
		if err := errors.Join(removeRules(), deleteLink()); err != nil {
			return err
		}
	}
	if err := restoreForwarding(h); err != nil {
		return err
	}
	if err := conffile.Remove(h, installedPath); err != nil || l.keepKey {
		return err
	}
	return conffile.Remove(h, keyPath)
}

func deleteLink() error {
	link, found, err := rtnl.FindLink(Link)
	if err != nil || !found {
		return err
	}
	return rtnl.DeleteLink(link.Index)
}
