package vpn

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/sshport"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/machine/rtnl"
)

// Link is the name of the interface.
const Link = "pvn0"

// New returns resources for the key and, once an address is assigned, the interface. For a machine that has left its VPN, it returns one
// that removes both.
func New(s *desired.State, h *host.Host) []converge.Resource {
	if s.Machine.GetVpn() == nil {
		if !conffile.Exists(h, keyPath) && !conffile.Exists(h, installedPath) {
			return nil
		}
		return []converge.Resource{&unlisted{host: h}}
	}
	k := &keyPair{host: h}
	c, err := plan(s)
	switch {
	case err == nil && !c.address.IsValid() && !conffile.Exists(h, installedPath):
		return []converge.Resource{k}
	case err == nil && !c.address.IsValid():
		return []converge.Resource{k, &unlisted{host: h, keepKey: true}}
	}
	return []converge.Resource{k, &tunnel{host: h, programs: s.Programs, path: programPath(s), config: c, underlay: underlayOf(s), planErr: err}}
}

// keyPair is the resource that generates the machine's WireGuard key.
type keyPair struct{ host *host.Host }

// Name implements converge.Resource.
func (k *keyPair) Name() string { return "vpn/key" }

// Traits implements converge.Resource.
func (*keyPair) Traits() converge.Traits {
	return converge.Traits{Triggers: resource.OnFiles(keyPath)}
}

// Check implements converge.Resource.
func (k *keyPair) Check(context.Context) (converge.Change, error) {
	key, err := readKey(k.host)
	if err == nil && key == nil {
		return converge.Change{Diff: keyPath + ": missing"}, nil
	}
	return converge.Change{}, err
}

// Apply implements converge.Resource.
func (k *keyPair) Apply(context.Context) error {
	key, err := readKey(k.host)
	if err == nil && key == nil {
		err = makeKey(k.host)
	}
	return err
}

// tunnel is the resource that manages the WireGuard interface, with its peers, addresses and routes.
type tunnel struct {
	host     *host.Host
	programs desired.Programs
	// path is where the user-space WireGuard binary is installed, or "" if the servers have none. It is used only if the kernel lacks
	// WireGuard.
	path     string
	config   config
	underlay underlay
	// planErr is the error from planning config.
	planErr error
}

// Name implements converge.Resource.
func (t *tunnel) Name() string { return "vpn/" + Link }

// Traits implements converge.Resource.
func (t *tunnel) Traits() converge.Traits {
	return converge.Traits{
		After:    []string{"vpn/key", "network", "package"},
		Triggers: []converge.Trigger{{Kind: converge.OnNetwork}, {Kind: converge.OnUnit, Name: unit}},
		Guard:    t.guard,
	}
}

// Check implements converge.Resource.
func (t *tunnel) Check(ctx context.Context) (converge.Change, error) {
	if t.planErr != nil {
		return converge.Change{}, t.planErr
	}
	link, found, err := rtnl.FindLink(Link)
	if err != nil {
		return converge.Change{}, err
	}
	if !found {
		return converge.Change{Diff: fmt.Sprintf("interface %s: missing, wanted with address %s and %d peers", Link, t.config.address, len(t.config.peers))}, nil
	}
	var diffs []string
	if link.Kind == userspaceKind {
		d, err := t.checkUnit(ctx)
		if err != nil {
			return converge.Change{}, err
		}
		diffs = append(diffs, d)
	}
	_, d, err := t.checkDevice()
	if err != nil {
		return converge.Change{}, err
	}
	diffs = append(diffs, d)
	n, err := t.differences(link)
	if err != nil {
		return converge.Change{}, err
	}
	f, err := t.checkForwarding()
	if err != nil {
		return converge.Change{}, err
	}
	return converge.Change{Diff: textdiff.Join(append(diffs, n.text(), f)...)}, nil
}

// checkDevice returns the required WireGuard change and its diff.
func (t *tunnel) checkDevice() (wgtypes.Config, string, error) {
	key, err := readKey(t.host)
	if err != nil {
		return wgtypes.Config{}, "", err
	}
	if key == nil {
		return wgtypes.Config{}, "", errs.New(errs.Unavailable, "cannot configure the VPN: the machine has no key yet")
	}
	d, err := readDevice()
	if err != nil {
		return wgtypes.Config{}, "", err
	}
	change, lines := t.config.compare(d, *key, time.Now())
	if len(lines) == 0 {
		return wgtypes.Config{}, "", nil
	}
	return change, Link + ":\n" + strings.Join(lines, "\n"), nil
}

// Apply implements converge.Resource. Routes are added after the peers, so that no traffic enters the interface before it works.
func (t *tunnel) Apply(ctx context.Context) error {
	if t.planErr != nil {
		return t.planErr
	}
	link, err := t.ensureLink(ctx)
	if err != nil {
		return err
	}
	change, d, err := t.checkDevice()
	if err != nil {
		return err
	}
	if d != "" {
		if err := configureDevice(change); err != nil {
			return err
		}
	}
	n, err := t.differences(link)
	if err != nil {
		return err
	}
	if err := n.apply(); err != nil {
		return err
	}
	return t.applyForwarding()
}

// guard names what must stay reachable. A change of the routed ranges is rolled back unless the machine stays reachable. Adding or
// removing a peer needs no such confirmation.
func (t *tunnel) guard() converge.Guard {
	return converge.Guard{Fingerprint: t.config.fingerprint(), Inbound: []uint16{sshport.Current(t.host)}, Undo: t.undo}
}

// undo returns the steps that restore the current tunnel.
func (t *tunnel) undo(context.Context) (converge.Undo, error) {
	link, found, err := rtnl.FindLink(Link)
	if err != nil {
		return converge.Undo{}, err
	}
	if !found {
		saved, err := conffile.Save(t.host, unitPath)
		if err != nil {
			return converge.Undo{}, err
		}
		return converge.Undo{Files: []converge.SavedFile{saved}, Commands: [][]string{
			{"systemctl", "stop", unit}, {"ip", "link", "delete", "dev", Link}, {"systemctl", "daemon-reload"},
		}}, nil
	}
	n, err := t.differences(link)
	if err != nil {
		return converge.Undo{}, err
	}
	return converge.Undo{Commands: n.undo()}, nil
}
