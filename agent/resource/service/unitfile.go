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
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	unitDir = systemdunit.Dir
	// dropIn sorts after the drop-ins of packages.
	dropIn = ".d/60-provisionr.conf"
	header = systemdunit.Header
)

func contentPath(unit string) string { return unitDir + unit }

func overridePath(unit string) string { return unitDir + unit + dropIn }

// unitFiles returns the unit's desired files. An administrator's unit file is left alone unless the manifest replaces it.
func unitFiles(h *host.Host, want *agentv1.Service) ([]conffile.File, error) {
	override := conffile.File{Path: overridePath(want.Name), Content: []byte(header + want.GetOverride()), Absent: want.Override == nil}
	files := []conffile.File{override}
	content := conffile.File{Path: contentPath(want.Name), Content: []byte(header + want.GetContent()), Absent: want.Content == nil || want.Masked, Keep: !want.Masked}
	if content.Absent {
		// The link that masks a unit is not ours.
		ours, err := systemdunit.FileStartsWith(h, content.Path, header)
		if err != nil || !ours {
			return files, err
		}
	}
	return append(files, content), nil
}

// watched returns the files whose change restarts the unit: the manifest's restartOn files, a marker file that the agent updates when
// the unit's account changes, and the unit files and drop-ins of the unit and its template.
func watched(want *agentv1.Service, units []*agentv1.Service) []string {
	files := append(slices.Clone(want.RestartOn), starts.AccountStamps+want.Name)
	for _, unit := range units {
		if unit.Content != nil {
			files = append(files, contentPath(unit.Name))
		}
		if unit.Override != nil {
			files = append(files, overridePath(unit.Name))
		}
	}
	return files
}

// templateOf returns an instance's template, such as worker@.service for worker@1.service, or "" for other units.
func templateOf(unit string) string {
	name, instance, ok := strings.Cut(unit, "@")
	if !ok || host.IsTemplate(unit) {
		return ""
	}
	return name + "@" + path.Ext(instance)
}

// splitName splits a unit name at its last dot: php8.2-fpm.service is php8.2-fpm and service.
func splitName(unit string) (base, ending string) {
	ext := path.Ext(unit)
	return strings.TrimSuffix(unit, ext), strings.TrimPrefix(ext, ".")
}

// unrejectedUnitFiles returns the desired files of the unit or its template. It omits files whose change was rolled back because a unit failed
// with it.
func (s *service) unrejectedUnitFiles(of *agentv1.Service) ([]conffile.File, error) {
	files, err := unitFiles(s.host, of)
	return slices.DeleteFunc(files, func(f conffile.File) bool {
		_, refused := errors.AsType[*converge.Refusal](s.pool.Refusal(f.Path))
		return refused
	}), err
}

// snapshotUnitFiles saves rollback copies of the unit files that are about to change, for the unit or for a template's instances.
func (s *service) snapshotUnitFiles(ctx context.Context) error {
	var users []string
	for _, other := range s.peers.services {
		if other.want.Name == s.want.Name || templateOf(other.want.Name) == s.want.Name {
			users = append(users, other.want.Name)
		}
	}
	files, err := s.unrejectedUnitFiles(s.want)
	for _, f := range files {
		if diff, _ := conffile.Check(s.host, &f); diff != "" { // The write reports the error.
			err = errors.Join(err, s.pool.Keep(ctx, f.Path, users...))
		}
	}
	return err
}

// files returns the desired unit file and drop-in, which depend on what exists.
func (s *service) files() (*conffile.Set, error) {
	if s.renderErr != nil {
		return nil, s.renderErr
	}
	files, err := s.unrejectedUnitFiles(s.want)
	if err != nil {
		return nil, err
	}
	return conffile.NewSet(s.host, "unit-"+s.want.Name, files...), nil
}

// write updates the unit's files. If [Install] changes, it disables the unit so that Apply re-enables it with the new targets.
func (s *service) write(ctx context.Context) error {
	set, err := s.files()
	if err != nil {
		return err
	}
	if err := s.snapshotUnitFiles(ctx); err != nil {
		return err
	}
	before, existed := s.installSection()
	if err := set.Apply(func() error { return s.host.Units.DaemonReload(ctx) }); err != nil || !existed {
		return err
	}
	if now, exists := s.installSection(); !exists || now == before {
		return nil
	}
	u, err := s.host.Units.Unit(ctx, s.want.Name)
	if err != nil || !canDisable(u) {
		return err
	}
	return s.host.Units.Disable(ctx, s.want.Name)
}

// installSection returns the [Install] section of the unit file, and whether the file exists.
func (s *service) installSection() (section string, exists bool) {
	text, err := s.host.ReadFile(contentPath(s.want.Name))
	if err != nil {
		return "", false
	}
	_, section, _ = strings.Cut(string(text), "\n[Install]\n")
	section, _, _ = strings.Cut(section, "\n[")
	return section, true
}
