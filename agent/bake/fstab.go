//go:build linux

package bake

import (
	"bytes"
	"errors"
	"io/fs"
	"regexp"

	"github.com/provisionr/provisionr/agent/host"
)

// cloudInitMount matches a line that cloud-init has added to /etc/fstab (cloudinit/config/cc_mounts.py).
var cloudInitMount = regexp.MustCompile(`(?m)^.*\bcomment=cloudconfig\b.*\n?`)

// forgetTemporaryDisks removes cloud-init's mounts from the image's /etc/fstab. cloud-init adds them again on each new machine. On a
// machine type without a temporary disk it would keep the old lines, and mounts below /mnt would wait for a disk that does not exist.
func forgetTemporaryDisks(h *host.Host) error {
	const name = "/etc/fstab"
	table, err := h.ReadFile(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	kept := cloudInitMount.ReplaceAll(table, nil)
	if err != nil || bytes.Equal(kept, table) {
		return err
	}
	return errors.Join(h.WriteFile(name, kept, host.Attributes{}), h.Label(name))
}
