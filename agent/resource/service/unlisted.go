package service

import (
	"context"
	"errors"
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/agent/resource/internal/systemdunit"
	"github.com/provisionr/provisionr/agent/resource/internal/textdiff"
)

const (
	// ownPrefix is reserved for the agent's internal units.
	ownPrefix = "provisionr-"
	// internalUnitHead begins the agent's units that are not manifest services: mounts and swap files.
	internalUnitHead = header + "[Unit]\nDescription="
	internalUnitTail = " of provisionr\n"
)

// unitTypes lists the unit types that a manifest may use.
var unitTypes = []string{"service", "socket", "timer", "target", "path", "mount", "automount", "swap", "slice"}

// unlisted is the resource that cleans up after services that were removed from the manifest. It deletes the agent's unit files and
// drop-ins, and stops the units that only the agent defined. A packaged unit keeps running, and loses the drop-in at its next start.
type unlisted struct {
	host   *host.Host
	starts *starts.Record
	listed map[string]bool
	// unitFiles are the paths of the units and drop-ins that the pool has.
	unitFiles []string
}

// leftovers lists what remains of unlisted services: started template instances, unit files, drop-ins and masks of missing units.
type leftovers struct {
	instances, units, dropIns, masks []string
}

func (l *leftovers) names() []string { return slices.Concat(l.instances, l.units, l.dropIns, l.masks) }

// Name implements converge.Resource.
func (l *unlisted) Name() string { return "service/left" }

// Traits implements converge.Resource.
func (l *unlisted) Traits() converge.Traits {
	// Every plan has this resource, so it surveys the unit files of all others. The survey has a timeout of its own.
	return converge.Traits{Retires: true, Baseline: func() error { return systemdunit.Survey(context.Background(), l.host, l.unitFiles) }}
}

func (l *unlisted) find() (*leftovers, error) {
	var found leftovers
	names, err := systemdunit.Leftovers(l.host, header, l.listed, unitTypes...)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		other, err := l.isInternal(name)
		if err != nil {
			return nil, err
		}
		if !other {
			found.units = append(found.units, name)
		}
	}
	known, err := l.starts.Units()
	if err != nil {
		return nil, err
	}
	for name, files := range known {
		// An unlisted instance is the agent's to stop if it was started from a template file that the agent wrote.
		if of := templateOf(name); of != "" && !l.listed[name] && files[contentPath(of)] != "" {
			found.instances = append(found.instances, name)
		}
	}
	slices.Sort(found.instances)
	if found.masks, err = l.masks(); err != nil {
		return nil, err
	}
	dirs, err := conffile.Dirs(l.host, unitDir, "*.d")
	for _, dir := range dirs {
		unit := strings.TrimSuffix(dir, ".d")
		if !l.listed[unit] && conffile.Exists(l.host, overridePath(unit)) {
			found.dropIns = append(found.dropIns, overridePath(unit))
		}
	}
	return &found, err
}

// masks returns the units with masks that are ours and no longer listed.
func (l *unlisted) masks() ([]string, error) {
	names, err := conffile.Replaced(l.host, unitDir)
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(names, func(name string) bool {
		// Keep only the unlisted links that the agent made and can undo. A mask is a link to /dev/null.
		if l.listed[name] || !conffile.IsLink(l.host, unitDir+name) || conffile.DescribeGiveBack(l.host, unitDir+name) == "" {
			return true
		}
		now, err := conffile.Save(l.host, unitDir+name)
		return err != nil || now.Link != "/dev/null"
	}), nil
}

// isInternal reports whether a unit belongs to another part of the agent.
func (l *unlisted) isInternal(name string) (bool, error) {
	switch path.Ext(name) {
	case ".mount":
		return systemdunit.FileStartsWith(l.host, unitDir+name, internalUnitHead+"File system"+internalUnitTail)
	case ".swap":
		return systemdunit.FileStartsWith(l.host, unitDir+name, internalUnitHead+"Swap file"+internalUnitTail)
	}
	return strings.HasPrefix(name, ownPrefix), nil
}

// Check implements converge.Resource.
func (l *unlisted) Check(context.Context) (converge.Change, error) {
	found, err := l.find()
	if err != nil || len(found.names()) == 0 {
		return converge.Change{}, err
	}
	return converge.Change{
		Diff:          textdiff.Bound("units and drop-ins of services that are not listed: " + strings.Join(found.names(), ", ")),
		Interruptions: l.interruptions,
	}, nil
}

// Apply implements converge.Resource.
func (l *unlisted) Apply(ctx context.Context) error {
	found, err := l.find()
	if err != nil {
		return err
	}
	for _, path := range found.dropIns {
		err = errors.Join(err, conffile.Remove(l.host, path))
	}
	for _, unit := range found.instances {
		err = errors.Join(err, l.forget(unit, systemdunit.Disable(ctx, l.host, unit)))
	}
	for _, unit := range found.units {
		err = errors.Join(err, l.forget(unit, systemdunit.Remove(ctx, l.host, unit)))
	}
	for _, unit := range found.masks {
		err = errors.Join(err, conffile.GiveBack(l.host, unitDir+unit))
	}
	if len(found.dropIns)+len(found.masks) > 0 {
		err = errors.Join(err, l.host.Units.DaemonReload(ctx))
	}
	return err
}

// forget forgets a unit if its removal succeeded, so that it counts as new if it is listed again.
func (l *unlisted) forget(unit string, err error) error {
	if err != nil {
		return err
	}
	return l.starts.Forget(unit)
}
