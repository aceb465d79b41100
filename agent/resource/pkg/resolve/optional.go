package resolve

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/debindex"
)

// maxCompanion bounds the size of a companion that is not part of a standard system, and maxCompanions that of all new ones together.
const maxCompanion, maxCompanions = 1 << 20, 32 << 20

var (
	// bootSource matches the source packages of kernels, firmware and boot loaders. They are large, and differ between images.
	bootSource = regexp.MustCompile(`^(linux|grub2?|shim|firmware)(-|$)`)
	// forDevelopers matches packages that images do not have.
	forDevelopers = regexp.MustCompile(`-(dev|doc|dbg|dbgsym|debug|tests?|source)$`)
)

// lockedWith returns all packages of the lock: the chosen ones, and those that machines with other images may have.
// A request that names packages, as all do for adopted machines, brings none of the machine's unrelated packages into the lock.
func (j *job) lockedWith(chosen set) set {
	locked, needed := maps.Clone(chosen), chosen.closure(j.needed())
	for name, v := range chosen {
		switch {
		case needed[name] != nil || j.changes(v) || j.previous[name] != nil:
		case len(j.request.GetNames()) > 0 && j.lockedBefore(name) == nil && !isTied(v, needed):
			delete(locked, name)
		case bootSource.MatchString(v.Source):
			locked[name] = j.base[name] // It has no file.
		}
	}
	j.addPrevious(locked)
	j.addCompanions(locked)
	return locked
}

// changes reports whether a version is not the one in the base.
func (j *job) changes(v *version) bool {
	return j.base[v.Name] == nil || j.base[v.Name].Version != v.Version
}

// mayAdd reports whether a package that this machine does not have can be installed beside the locked ones.
func (j *job) mayAdd(v *version, locked set) bool {
	if locked[v.Name] != nil || j.base[v.Name] != nil || j.listed(v.Name).GetAbsent() {
		return false
	}
	needsOtherVersion := func(group []debindex.Relation) bool { return len(group) == 1 && locked[group[0].Name] != nil }
	return !slices.ContainsFunc(locked.unmet(v), needsOtherVersion) && !locked.excludes(v)
}

// addPrevious keeps the previous lock's other packages, with the security fixes that were requested. Packages that depend on one
// another change together, because dependencies are added first.
func (j *job) addPrevious(locked set) {
	seen := map[string]bool{}
	var add func(old *version)
	add = func(old *version) {
		if old == nil || seen[old.Name] || locked[old.Name] != nil {
			return
		}
		seen[old.Name] = true
		for _, group := range debindex.Relations(old.Depends) {
			add(j.previous[group[0].Name])
		}
		offers := j.offers[old.Name]
		fixes := slices.DeleteFunc(slices.Clone(offers), func(v *version) bool { return !v.index.isSecurity() || !j.takes(v) })
		tied := slices.DeleteFunc(slices.Clone(offers), func(v *version) bool { return !isTied(v, locked) })
		for _, v := range slices.Concat(fixes, []*version{old}, tied) {
			if j.mayAdd(v, locked) {
				locked[v.Name] = v
			}
		}
	}
	for _, v := range j.previous.sorted() {
		add(v)
	}
}

// isTied reports whether a version needs exactly the version that a set has of another package from the same source.
func isTied(v *version, s set) bool {
	return strings.Contains(v.Depends, "(=") && slices.ContainsFunc(debindex.Relations(v.Depends), func(group []debindex.Relation) bool {
		other := s[group[0].Name]
		return group[0].Operator == "=" && other != nil && other.Source == v.Source && other.meets(group[0])
	})
}

// addCompanions adds packages that are tied to locked ones, as udev is to libudev1. An image that has another version of a companion could
// not install the lock without it. Those of a standard system come first, and then the small ones that need nothing else.
func (j *job) addCompanions(locked set) {
	fresh := maps.Clone(locked)
	maps.DeleteFunc(fresh, func(_ string, v *version) bool { return v.index == nil })
	sources := map[string]bool{}
	for _, v := range fresh {
		sources[v.Source] = !bootSource.MatchString(v.Source)
	}
	var standard, small []*version
	for _, versions := range j.offers {
		for _, v := range versions {
			switch {
			case !sources[v.Source] || forDevelopers.MatchString(v.Name) || !isTied(v, fresh):
			case slices.Contains([]string{"required", "important", "standard"}, v.Priority):
				standard = append(standard, v)
			case v.Size <= maxCompanion && len(locked.unmet(v)) == 0:
				small = append(small, v)
			}
		}
	}
	bySize := func(a, b *version) int {
		return cmp.Or(cmp.Compare(a.Size, b.Size), cmp.Compare(a.target(), b.target()))
	}
	slices.SortStableFunc(standard, bySize)
	slices.SortStableFunc(small, bySize)
	var size int64
	for _, v := range slices.Concat(standard, small) {
		if size+v.Size <= maxCompanions {
			size += j.addCompanion(v, locked)
		}
	}
}

// addCompanion adds a package and what it needs from its own source, and returns their size.
func (j *job) addCompanion(v *version, locked set) (size int64) {
	if !j.mayAdd(v, locked) {
		return 0
	}
	locked[v.Name] = v
	for _, group := range locked.unmet(v) {
		if sibling := j.withFile(group[0].Name, v.Version); sibling != nil && sibling.Source == v.Source {
			size += j.addCompanion(sibling, locked)
		}
	}
	return size + v.Size
}
