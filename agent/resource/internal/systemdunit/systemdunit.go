// Package systemdunit enables, finds and removes the units that the agent wrote.
package systemdunit

import (
	"bytes"
	"context"
	"errors"
	"io/fs"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

const (
	// Dir holds the units of the administrator and the agent.
	Dir = "/etc/systemd/system/"
	// Header starts every file that the agent writes there, to distinguish it from an administrator's.
	Header = "# Managed by provisionr-agent.\n"
	// maxUnit bounds how much of a unit file is read.
	maxUnit = 1 << 20
)

// vendorDirs are where packages have their units (systemd.unit(5)).
var vendorDirs = []string{"/usr/lib/systemd/system/", "/lib/systemd/system/"}

// FileStartsWith reports whether path is a regular file that starts with head.
func FileStartsWith(h *host.Host, path, head string) (bool, error) {
	st, err := conffile.Stat(h, path)
	if errors.Is(err, fs.ErrNotExist) || err == nil && st.Mode&syscall.S_IFMT != syscall.S_IFREG {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	b, err := conffile.ReadOptional(h, path, maxUnit)
	return bytes.HasPrefix(b, []byte(head)), err
}

// Leftovers returns leftover units: units in Dir that are not wanted, have one of the given types, such as "mount", and whose files start
// with head.
func Leftovers(h *host.Host, head string, wanted map[string]bool, types ...string) ([]string, error) {
	names, err := conffile.Regular(h, Dir, "*.*")
	if err != nil {
		return nil, err
	}
	var left []string
	for _, name := range names {
		if wanted[name] || !slices.Contains(types, strings.TrimPrefix(path.Ext(name), ".")) {
			continue
		}
		ours, err := FileStartsWith(h, Dir+name, head)
		if err != nil {
			return nil, err
		}
		if ours {
			left = append(left, name)
		}
	}
	return left, nil
}

// Stops reports whether Remove would stop a running unit.
func Stops(ctx context.Context, h *host.Host, name string) (bool, error) {
	if !definedOnlyByAgent(h, name) {
		return false, nil
	}
	u, err := h.Units.Unit(ctx, name)
	return u.Active != "inactive" && u.Active != "failed", err
}

// definedOnlyByAgent reports whether only the agent defines the unit. It is false for a template, which cannot run.
func definedOnlyByAgent(h *host.Host, name string) bool {
	definedElsewhere := conffile.HasBackup(h, Dir+name)
	for _, dir := range vendorDirs {
		definedElsewhere = definedElsewhere || conffile.Exists(h, dir+name)
	}
	return !definedElsewhere && !host.IsTemplate(name)
}

// Enable enables a unit unless it already is.
func Enable(ctx context.Context, h *host.Host, name string) error {
	if u, err := h.Units.Unit(ctx, name); err != nil || u.File == "enabled" {
		return err
	}
	return h.Units.Enable(ctx, name)
}

// Disable stops and disables a unit.
func Disable(ctx context.Context, h *host.Host, name string) error {
	u, err := h.Units.Unit(ctx, name)
	if err != nil {
		return err
	}
	if u.Active != "inactive" && u.Active != "failed" {
		if err := h.Units.Stop(ctx, name); err != nil {
			return err
		}
	}
	if u.File == "enabled" {
		return h.Units.Disable(ctx, name)
	}
	return nil
}

// Remove stops and disables a unit and removes its file, which stays if stopping fails. If a package or the administrator also defines
// the unit, it keeps running and that definition applies again.
func Remove(ctx context.Context, h *host.Host, name string) error {
	if definedOnlyByAgent(h, name) {
		if err := Disable(ctx, h, name); err != nil {
			return err
		}
	}
	if err := conffile.Apply(h, &conffile.File{Path: Dir + name, Absent: true, Keep: true}); err != nil {
		return err
	}
	return h.Units.DaemonReload(ctx)
}
