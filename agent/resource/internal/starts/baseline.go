package starts

import (
	"maps"
	"slices"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Complete saves recorded hashes together with the present ones of the paths that they lack, if there are any. Such a path then
// counts as changed only once it changes, and not because an upgrade has begun to watch it.
func Complete(h *host.Host, recorded map[string]string, paths []string, save func(map[string]string) error) error {
	all, err := Hash(h, slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return recorded[path] != "" }))
	if err != nil || len(all) == 0 {
		return err
	}
	maps.Copy(all, recorded)
	return save(all)
}

// Baseline completes the records of a service that has been started with the paths that earlier releases did not watch.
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
