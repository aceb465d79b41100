package desired

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/pki"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// watchable splits what a list of paths covers in two: the list that 0.3.0 compiled, and the rest. The first must never change,
// because to an older agent a new path in it is a reason to restart, reload or run.
type watchable struct {
	all *spec.Watchable
	// contents are what a directory covered in 0.3.0. In reloadOn it covered entries, which also has links and absent paths.
	contents, entries []string
}

func watchedIn(pool *provisionrv1.PoolSpec) watchable {
	w := watchable{all: spec.WatchableOf(pool)}
	for _, f := range pool.GetFiles() {
		if f.GetDirectory() || f.GetIfMissing() {
			continue
		}
		w.entries = append(w.entries, f.GetPath())
		if spec.IsPart(f) || !f.GetAbsent() && f.GetLink() == "" {
			w.contents = append(w.contents, f.GetPath())
		}
	}
	for _, c := range pool.GetCertificates() {
		files := pki.ServiceFiles(c.GetPath())
		w.contents, w.entries = append(w.contents, files...), append(w.entries, files...)
	}
	return w
}

// addTo compiles restartOn and reloadOn. A path that both cover restarts the unit.
func (w watchable) addTo(c *agentv1.Service, s *provisionrv1.Service) {
	c.RestartOn, c.AlsoRestartOn = w.expand(s.GetRestartOn(), w.contents)
	reloadOn, also := w.expand(s.GetReloadOn(), w.entries)
	c.ReloadOn, c.AlsoReloadOn = exceptPaths(reloadOn, c.RestartOn), exceptPaths(also, c.RestartOn)
}

// expand replaces each name by the files below it, if there are any. also is what else the names cover.
func (w watchable) expand(names, files []string) (first, also []string) {
	for _, name := range names {
		name = strings.TrimSuffix(name, "/")
		below := slices.DeleteFunc(slices.Clone(files), func(file string) bool { return !strings.HasPrefix(file, name+"/") })
		if len(below) == 0 {
			below = []string{name}
		}
		for _, file := range below {
			if !slices.Contains(first, file) {
				first = append(first, file)
			}
		}
	}
	return first, exceptPaths(w.all.Covered(names), first)
}

func exceptPaths(paths, others []string) []string {
	return slices.DeleteFunc(paths, func(path string) bool { return slices.Contains(others, path) })
}

// watchAsBefore leaves only the lists of 0.3.0. A leader must reach the same hash as the older server that a machine is connected to.
func watchAsBefore(c *agentv1.PoolComponent) {
	for _, s := range c.Services {
		s.AlsoRestartOn, s.AlsoReloadOn = nil, nil
	}
	for _, command := range c.Commands {
		command.AlsoRunOn = nil
	}
}
