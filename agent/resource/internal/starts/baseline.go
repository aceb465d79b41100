package starts

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// AddMissingHashes adds the current hashes of the paths that recorded lacks, and passes the result to save. It does nothing if no path is
// missing. This keeps a path from appearing changed merely because an upgraded agent has started to watch it.
func AddMissingHashes(h *host.Host, recorded map[string]string, paths []string, save func(map[string]string) error) error {
	all, err := Hash(h, slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return recorded[path] != "" }))
	if err != nil || len(all) == 0 {
		return err
	}
	maps.Copy(all, recorded)
	return save(all)
}

// Baseline prevents an upgrade of the agent from restarting or reloading a service. The agent does that when the hash of a watched file
// differs from the recorded one. Earlier releases did not watch the paths in AlsoReloadOn and AlsoRestartOn, so Baseline records their
// current hashes as if the service had been started with them.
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
	err = AddMissingHashes(r.host, loaded, want.AlsoReloadOn, func(all map[string]string) error { return PutLoaded(r.host, want.Name, all) })
	if err != nil || r.units[want.Name] == nil {
		return err
	}
	return AddMissingHashes(r.host, r.units[want.Name], want.AlsoRestartOn, func(all map[string]string) error {
		r.units[want.Name] = all
		return r.save(want.Name)
	})
}
