package resolve

import (
	"maps"
	"regexp"
	"slices"

	"github.com/provisionr/provisionr/internal/machine/debindex"
)

// bootSource matches the source packages of kernels, firmware and boot loaders. They are large, and differ between images.
var bootSource = regexp.MustCompile(`^(linux|grub2?|shim|firmware)(-|$)`)

// lockContents returns all packages of a new package lock, the list of exact versions that a pool's machines install. The lock is
// computed on one machine but must suit machines with other images too. So besides the packages chosen for this machine, it has
// optional packages, whose versions apply only where they are installed.
//
// If the server's request names particular packages, as it always does for existing machines that were adopted into a pool, this
// machine's unrelated packages are omitted.
func (j *job) lockContents(chosen set) set {
	locked, needed := maps.Clone(chosen), chosen.closure(j.namesForAnyMachine())
	for name, v := range chosen {
		switch {
		// Always lock a package that the pool needs, that this resolution changes, or that the previous lock stored.
		case needed[name] != nil || j.differsFromBase(v) || j.previous[name] != nil:
		// The request names particular packages, and this one is unrelated to the pool's.
		case len(j.request.GetNames()) > 0 && j.lockedBefore(name) == nil && !isTied(v, needed):
			delete(locked, name)
		case bootSource.MatchString(v.Source):
			locked[name] = j.base[name] // Record the installed version without storing its file.
		}
	}
	j.addPrevious(locked)
	j.addCompanions(locked)
	return locked
}

// differsFromBase reports whether a package is new or has another version than in j.base, the state that the resolution starts from.
func (j *job) differsFromBase(v *version) bool {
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

// addPrevious adds to locked the compatible packages of the previous lock that it lacks. For each it prefers a requested security fix,
// then the previous version, and then a version that matches the locked packages. It handles dependencies first, so that packages that
// depend on one another change together.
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
		fixes := slices.DeleteFunc(slices.Clone(offers), func(v *version) bool { return !v.index.isSecurity() || !j.isRequestedUpgrade(v) })
		tied := slices.DeleteFunc(slices.Clone(offers), func(v *version) bool { return !isTied(v, locked) })
		// The first compatible version wins, because mayAdd refuses a name that is already locked.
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
