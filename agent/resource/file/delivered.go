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

// delivered keeps services from being restarted or reloaded for a download or certificate that their validate refuses. These are in
// place by then, because the commands and the pool's files may need them.
type delivered struct {
	gate *gate
	// guarded has the paths of downloads and certificates by the unit whose validate guards them.
	guarded map[string][]string
	// found has the hashes of those that the last Check found new to their unit, and accepted those that have passed.
	found, accepted map[string]string
}

func newDelivered(g *gate) []converge.Resource {
	var paths []string
	for _, d := range g.state.Pool.GetDownloads() {
		paths = append(paths, d.Path)
	}
	for _, c := range g.state.Pool.GetCertificates() {
		paths = append(paths, pki.ServiceFiles(c.Path)...)
	}
	d := &delivered{gate: g, guarded: map[string][]string{}, accepted: map[string]string{}}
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
func (d *delivered) Name() string { return "file/validate" }

// After implements converge.Ordered.
func (d *delivered) After() []string { return append(d.gate.after(), "file") }

// Check implements converge.Resource. A unit that has never read a path has nothing to lose.
func (d *delivered) Check(context.Context) (converge.Diff, error) {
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
			read := len(started[unit])+len(loaded) > 0
			if read && !slices.Contains([]string{started[unit][path], loaded[path], d.accepted[path]}, sum) {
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
func (d *delivered) Apply(ctx context.Context) error {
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
