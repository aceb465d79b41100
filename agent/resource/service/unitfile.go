package service

import (
	"path"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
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
		ours, err := systemdunit.Begins(h, content.Path, header)
		if err != nil || !ours {
			return files, err
		}
	}
	return append(files, content), nil
}

// watched returns the files whose change restarts the unit: restartOn, its own and its template's.
func watched(want *agentv1.Service, units []*agentv1.Service) []string {
	files := slices.Clone(want.RestartOn)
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
