package file

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/resource/internal/starts"
	"github.com/provisionr/provisionr/internal/pki"
)

// installedValidator is a resource that runs a service's validate command after a download or certificate that the service uses has
// changed. If the command fails, the service is not restarted or reloaded. Unlike files, these are validated after they are installed,
// because the validate commands and the manifest's files may need them.
type installedValidator struct {
	gate *gate // runs the validate commands
	// guarded maps each unit with a validate command to the paths of its downloads and certificates.
	guarded map[string][]string
	// found has the hashes of the paths that the last Check found changed, and accepted the hashes that have passed validation.
	found, accepted map[string]string
}

func newInstalledValidator(g *gate) []converge.Resource {
	var paths []string
	for _, d := range g.state.Pool.GetDownloads() {
		paths = append(paths, d.Path)
	}
	for _, c := range g.state.Pool.GetCertificates() {
		paths = append(paths, pki.ServiceFiles(c.Path)...)
	}
	d := &installedValidator{gate: g, guarded: map[string][]string{}, accepted: map[string]string{}}
	for _, u := range g.state.Pool.GetServices() {
		for _, path := range slices.Concat(u.RestartOn, u.ReloadOn) {
			if u.Running && u.Validate != "" && slices.Contains(paths, path) {
				d.guarded[u.Name] = append(d.guarded[u.Name], path)
			}
		}
	}
	if len(d.guarded) == 0 || g.host.Scratch == nil {
		return nil
	}
	return []converge.Resource{d}
}

// Name implements converge.Resource.
func (d *installedValidator) Name() string { return "file/validate" }

// After implements converge.Ordered.
func (d *installedValidator) After() []string { return append(d.gate.after(), "file") }

// Check finds the paths whose content is new: their service was not started or reloaded with it, and it has not passed validation. It
// skips units that have never been started or reloaded with any file, since no working service is at risk.
func (d *installedValidator) Check(context.Context) (converge.Diff, error) {
	started, err := starts.New(d.gate.host).Units()
	if err != nil {
		return converge.Diff{}, err
	}
	d.found = map[string]string{}
	for unit, paths := range d.guarded {
		loaded, err := starts.Loaded(d.gate.host, unit)
		if err != nil {
			return converge.Diff{}, err
		}
		now, err := starts.Hash(d.gate.host, paths)
		if err != nil {
			return converge.Diff{}, err
		}
		for path, sum := range now {
			hasUsedFiles := len(started[unit])+len(loaded) > 0
			if hasUsedFiles && !slices.Contains([]string{started[unit][path], loaded[path], d.accepted[path]}, sum) {
				d.found[path] = sum
			}
		}
	}
	if len(d.found) == 0 {
		return converge.Diff{}, nil
	}
	return converge.Diff{Text: "to be validated: " + strings.Join(slices.Sorted(maps.Keys(d.found)), ", "), Routine: true}, nil
}

// Apply implements converge.Resource.
func (d *installedValidator) Apply(ctx context.Context) error {
	var made []change
	for path := range d.found {
		made = append(made, change{path: path})
	}
	if err := d.gate.try(ctx, made); err != nil {
		return err
	}
	maps.Copy(d.accepted, d.found)
	return nil
}
