package starts

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Complete adds the current hashes of the paths that recorded lacks, and passes the result to save. It does nothing if no path is
// missing. This keeps a path from appearing changed merely because an upgraded agent has started to watch it.
func Complete(h *host.Host, recorded map[string]string, paths []string, save func(map[string]string) error) error {
	all, err := Hash(h, slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return recorded[path] != "" }))
	if err != nil || len(all) == 0 {
		return err
	}
	maps.Copy(all, recorded)
	return save(all)
}

// Baseline records the current hashes of a started service's AlsoReloadOn and AlsoRestartOn paths, which earlier releases did not
// watch.
func (r *Record) Baseline(want *agentv1.Service) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := r.load(); err != nil {
		return err
	}
	loaded, err := Loaded(r.host, want.Name)
	if err != nil {
		return err
	}
	err = Complete(r.host, loaded, want.AlsoReloadOn, func(all map[string]string) error { return PutLoaded(r.host, want.Name, all) })
	if err != nil || r.units[want.Name] == nil {
		return err
	}
	return Complete(r.host, r.units[want.Name], want.AlsoRestartOn, func(all map[string]string) error {
		r.units[want.Name] = all
		return conffile.SaveJSON(r.host, startsPath, r.units)
	})
}
