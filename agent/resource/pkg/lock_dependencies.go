package pkg

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
	"github.com/provisionr/provisionr/agent/resource/internal/packager"
)

// marksPath is where apt records which packages were installed automatically (apt-mark(8)).
const marksPath = "/var/lib/apt/extended_states"

// lockRecord tracks the dependencies that package locks (the pool's pinned sets of package versions) have installed. It lets the agent
// remove them when a later lock does not need them, so that an old machine ends up with the same packages as a new one.
type lockRecord struct {
	// Installed is the ID of the lock that was last installed completely. It is empty during a change.
	Installed string `json:"installed,omitempty"`
	// Adding lists the locked packages that were missing when the change began.
	Adding []string `json:"adding,omitempty"`
	// Automatic lists the automatic packages whose version changes. apt marks them as manual when it is asked for a version.
	Automatic []string `json:"automatic,omitempty"`
	// Dependencies has the packages that a lock has needed. The value is true if a lock installed it, and false if it was there before.
	Dependencies map[string]bool `json:"dependencies,omitempty"`
}

// awaitsMark reports whether a package is to be marked as automatic at the end of the change.
func (n *lockRecord) awaitsMark(name string) bool {
	return slices.Contains(n.Adding, name) || slices.Contains(n.Automatic, name)
}

// dependencies returns a copy of Dependencies that includes the packages in Adding and omits the packages that are not installed.
func (n *lockRecord) dependencies(in *installed) map[string]bool {
	all := map[string]bool{}
	maps.Copy(all, n.Dependencies)
	for _, name := range n.Adding {
		all[name] = true
	}
	maps.DeleteFunc(all, func(name string, _ bool) bool { return !in.has(name) })
	return all
}

// obsolete returns the candidates for removal: installed dependencies of earlier locks that this lock does not require. For example, if
// the old lock's app needed libfoo1 and the new lock's app needs libfoo2, libfoo1 is obsolete.
func (l *packageLock) obsolete(in *installed, notes *packageNotes) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(notes.Lock.dependencies(in))), func(name string) bool {
		decidedByPool := l.requires(name) || l.wanted[name] || l.unwanted[name]
		return decidedByPool || in.held[name] || isBootPackage(name)
	})
}

// removeUnneeded adds to a change the removal of those obsolete packages that nothing needs afterwards. It lets apt find them, by
// simulating an autoremove in which no other package is marked as automatic.
func (p *packages) removeUnneeded(ctx context.Context, c *change) error {
	if len(c.obsolete) == 0 {
		return nil
	}
	in, notes, err := p.state(ctx)
	if err != nil {
		return err
	}
	marks, err := automaticMarks(p.host)
	if err != nil {
		return err
	}
	// Never remove a package that someone has marked as manually installed.
	c.obsolete = slices.DeleteFunc(c.obsolete, func(name string) bool { return !marks[name] && !notes.Lock.awaitsMark(name) })
	installedByLock := notes.Lock.dependencies(in)
	rest := *c
	rest.install = slices.DeleteFunc(slices.Clone(c.install), func(t target) bool { return slices.Contains(c.obsolete, t.name) })
	return p.manager.(*apt).withLockSource(ctx, func(s lockSource) error {
		// The first simulation uses the machine's own marks and settings. The second, below, marks only the candidates and ignores
		// Recommends and Suggests.
		simulation, err := s.simulate(ctx, &rest, "--auto-remove")
		if err != nil {
			return err
		}
		unused := removedBy(simulation)
		candidates := conffile.File{Path: s.dir + "/marks"}
		for _, name := range c.obsolete {
			// A package that came with the image is on new machines too, so it stays even if other packages only recommend it.
			if installedByLock[name] || slices.Contains(unused, name) {
				candidates.Content = append(candidates.Content, "Package: "+name+"\nAuto-Installed: 1\n\n"...)
			}
		}
		if err := conffile.Apply(p.host, &candidates); err != nil {
			return err
		}
		simulation, err = s.simulate(ctx, &rest, "--auto-remove", "-o", "Dir::State::extended_states="+candidates.Path,
			"-o", "APT::AutoRemove::RecommendsImportant=false", "-o", "APT::AutoRemove::SuggestsImportant=false")
		for _, name := range removedBy(simulation) {
			if slices.Contains(c.obsolete, name) {
				c.remove = append(c.remove, name)
			}
		}
		c.install = slices.DeleteFunc(c.install, func(t target) bool { return slices.Contains(c.remove, t.name) })
		return err
	})
}

// automaticMarks returns the packages that apt has marked as automatic.
func automaticMarks(h *host.Host) (map[string]bool, error) {
	content, err := conffile.ReadOptional(h, marksPath, maxOutput)
	marks := map[string]bool{}
	for stanza := range strings.SplitSeq(string(content), "\n\n") {
		if f := strings.Fields(stanza); len(f) > 1 && strings.Contains(stanza, "Auto-Installed: 1") {
			marks[f[1]] = true
		}
	}
	return marks, err
}

// applyLocked applies a change for a pool that has a package lock, removes obsolete dependencies, and updates the lockRecord.
func (p *packages) applyLocked(ctx context.Context, c *change) error {
	if err := p.removeUnneeded(ctx, c); err != nil {
		return err
	}
	if slices.ContainsFunc(c.install, func(t target) bool { return t.have != t.version }) {
		if err := p.beginLockChange(ctx, c); err != nil {
			return err
		}
	}
	// After a partial change, such as only the additions, the lock must not be recorded as installed.
	if err := p.applyChange(ctx, c); err != nil || !c.completesLock {
		return err
	}
	return p.recordLock(ctx)
}

// beginLockChange records beforehand what recordLock needs to know, so that a crash does not lose track of any dependency.
func (p *packages) beginLockChange(ctx context.Context, c *change) error {
	in, notes, err := p.state(ctx)
	if err != nil {
		return err
	}
	marks, err := automaticMarks(p.host)
	if err != nil {
		return err
	}
	next := lockRecord{Adding: slices.Clone(notes.Lock.Adding), Automatic: slices.Clone(notes.Lock.Automatic), Dependencies: notes.Lock.Dependencies}
	for name := range p.lock.byName {
		if !in.has(name) && !p.lock.wanted[name] && !next.awaitsMark(name) {
			next.Adding = append(next.Adding, name)
		}
	}
	for _, t := range c.install {
		if marks[t.name] && !next.awaitsMark(t.name) {
			next.Automatic = append(next.Automatic, t.name)
		}
	}
	return p.updateNotes(func(n *packageNotes) { n.Lock = next })
}

// recordLock marks new dependencies as automatic and the pool's own packages as manual, and notes that the lock is installed.
func (p *packages) recordLock(ctx context.Context) error {
	in, notes, err := p.state(ctx)
	if err != nil {
		return err
	}
	marks, err := automaticMarks(p.host)
	if err != nil {
		return err
	}
	dependencies, namesByMark := notes.Lock.dependencies(in), map[string][]string{}
	for name := range in.versions {
		switch {
		// The pool asks for this package, so it must never be removed as an unused dependency.
		case p.lock.wanted[name] || p.lock.providesWantedVirtual(in, name):
			delete(dependencies, name)
			if marks[name] {
				namesByMark["manual"] = append(namesByMark["manual"], name)
			}
		// The package is a dependency: apt has marked it as automatic, or is about to.
		case marks[name] || notes.Lock.awaitsMark(name):
			if !marks[name] {
				namesByMark["auto"] = append(namesByMark["auto"], name)
			}
			// false records that the package was there before a lock needed it.
			if _, known := dependencies[name]; !known && p.lock.requires(name) {
				dependencies[name] = false
			}
		}
	}
	for mark, names := range namesByMark {
		command := host.Command{Path: "apt-mark", Args: slices.Concat(noSources, noLocking, []string{mark}, names)}
		if err := packager.Run(ctx, p.host, "mark packages as "+mark, command); err != nil {
			return err
		}
	}
	if err := conffile.RemoveAll(p.host, packager.LockFilesDir); err != nil {
		return err
	}
	return p.updateNotes(func(n *packageNotes) { n.Lock = lockRecord{Installed: p.lock.Id, Dependencies: dependencies} })
}

// providesWantedVirtual reports whether the lock has chosen a package to provide a virtual one that the pool lists.
func (l *packageLock) providesWantedVirtual(in *installed, name string) bool {
	listed := func(virtual string) bool { return l.wanted[virtual] && !in.has(virtual) }
	return l.requires(name) && slices.ContainsFunc(in.provides[name], listed)
}
