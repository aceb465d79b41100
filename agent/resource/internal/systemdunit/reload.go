package systemdunit

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// reloadDue is a marker file. It exists from before a change of systemd's files until the daemon-reload, so that the reload is retried
// after a failure or a crash.
const reloadDue = conffile.StateDir + "/reload-due"

// systemdPrefixes are the prefixes of the paths that systemd reads at a reload: units, drop-ins, generators and its own settings.
var systemdPrefixes = []string{
	"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system",
}

func isReadBySystemd(path string) bool {
	return slices.ContainsFunc(systemdPrefixes, func(dir string) bool { return strings.HasPrefix(path, dir) })
}

// Change calls change, which writes or removes path, and then reloads systemd if it reads that path. A reload interrupts nothing.
func Change(ctx context.Context, h *host.Host, path string, change func() error) error {
	if !isReadBySystemd(path) {
		return change()
	}
	if err := conffile.Apply(h, &conffile.File{Path: reloadDue}); err != nil {
		return err
	}
	failure := change()
	if err := h.Units.DaemonReload(ctx); err != nil {
		return errors.Join(failure, err)
	}
	return errors.Join(failure, conffile.Remove(h, reloadDue))
}

// PendingReload describes the difference if systemd may not have been reloaded after a [Change] of path, or returns "".
func PendingReload(h *host.Host, path string) string {
	if isReadBySystemd(path) && conffile.Exists(h, reloadDue) {
		return path + ": systemd has yet to be reloaded"
	}
	return ""
}
