package vpn

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	forward4 = "/proc/sys/net/ipv4/ip_forward"
	forward6 = "/proc/sys/net/ipv6/conf/all/forwarding"
	// forwardedPath lists the settings that the agent enabled, one per line, so that only those are disabled again.
	forwardedPath = stateDir + "/forwarded"
	maxForwarded  = 4 << 10
)

// forwardingSysctl returns the kernel setting (ip-sysctl) that a gateway or relay needs for its address family.
func (c *config) forwardingSysctl() string {
	if c.address.Addr().Is4() {
		return forward4
	}
	return forward6
}

// checkForwarding returns how forwarding differs, or "".
func (t *tunnel) checkForwarding() (string, error) {
	if !t.config.forward {
		if conffile.Exists(t.host, forwardedPath) {
			return "forwarding: on for the VPN, wanted as before", nil
		}
		return "", nil
	}
	path := t.config.forwardingSysctl()
	if on, err := isOn(t.host, path); err != nil || on {
		return "", err
	}
	return path + ": 0, wanted 1 for a gateway or relay of the VPN", nil
}

// applyForwarding enables forwarding, or disables it if the agent enabled it and no longer needs it.
func (t *tunnel) applyForwarding() error {
	if !t.config.forward {
		return restoreForwarding(t.host)
	}
	path := t.config.forwardingSysctl()
	if on, err := isOn(t.host, path); err != nil || on {
		return err
	}
	if err := conffile.Apply(t.host, &conffile.File{Path: forwardedPath, Content: []byte(path + "\n"), Mode: 0o600}); err != nil {
		return err
	}
	return writeSysctl(t.host, path, "1\n")
}

func restoreForwarding(h *host.Host) error {
	list, err := conffile.Read(h, forwardedPath, maxForwarded)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for path := range strings.FieldsSeq(string(list)) {
		if path == forward4 || path == forward6 {
			if err := writeSysctl(h, path, "0\n"); err != nil {
				return err
			}
		}
	}
	return conffile.Remove(h, forwardedPath)
}

func isOn(h *host.Host, path string) (bool, error) {
	b, err := h.ReadFile(path)
	return strings.TrimSpace(string(b)) == "1", err
}

// writeSysctl writes a setting in place: files of the kernel cannot be replaced.
func writeSysctl(h *host.Host, path, value string) error {
	root, err := h.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	f, err := root.OpenFile(strings.TrimPrefix(path, "/"), os.O_WRONLY, 0)
	if err != nil {
		return fmt.Errorf("cannot set %s: %w", path, err)
	}
	if _, err := f.WriteString(value); err != nil {
		return errors.Join(fmt.Errorf("cannot set %s: %w", path, err), f.Close())
	}
	return f.Close()
}
