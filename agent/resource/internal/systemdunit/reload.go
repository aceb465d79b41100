package systemdunit

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// reloadDue exists from before a change of systemd's files until the reload, so that neither a failure nor a crash loses that.
const reloadDue = conffile.StateDir + "/reload-due"

// readDirs begin the paths that systemd reads at a reload: units, drop-ins, generators and its own settings.
var readDirs = []string{
	"/etc/systemd/system", "/run/systemd/system", "/usr/local/lib/systemd/system", "/usr/lib/systemd/system", "/lib/systemd/system",
}

func isRead(path string) bool {
	return slices.ContainsFunc(readDirs, func(dir string) bool { return strings.HasPrefix(path, dir) })
}

// Change calls change, which writes or removes path, and then reloads systemd if it reads that path. A reload interrupts nothing.
func Change(ctx context.Context, h *host.Host, path string, change func() error) error {
	if !isRead(path) {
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

// Unread returns a difference if a Change of path may have been left without its reload.
func Unread(h *host.Host, path string) converge.Diff {
	if isRead(path) && conffile.Exists(h, reloadDue) {
		return converge.Diff{Text: path + ": systemd has yet to be reloaded"}
	}
	return converge.Diff{}
}
