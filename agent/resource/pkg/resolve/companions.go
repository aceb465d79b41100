package resolve

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/machine/debindex"
)

const (
	// A package lock, the list of exact versions that a pool installs, also includes "companions": packages that another image may have
	// and that must match the version of a locked package (see addCompanions). These limits, in bytes, keep the lock small.
	//
	// A companion that is not part of a standard system is left out if it is larger than maxCompanion, or larger than maxWithSiblings
	// together with its dependencies from the same source package. Debian's vim and gnupg fit, and its compilers do not.
	maxCompanion, maxWithSiblings = 2 << 20, 10 << 20
	// maxCompanions bounds all new companions together.
	maxCompanions = 64 << 20
)

// forDevelopers matches development, debug and documentation packages, which images are assumed not to have.
var forDevelopers = regexp.MustCompile(`^libx?32|-(dev|doc|dbg|dbgsym|debug|nopie|tests?|testsuite|source)$`)

// isTied reports whether v depends on the specific version that s has of another package from the same source. That is the case if v
// requires exactly that version, or if v has the same version and sets an upper bound on it.
func isTied(v *version, s set) bool {
	if !strings.Contains(v.Depends, "(=") && !strings.Contains(v.Depends, "(<") {
		return false
	}
	return slices.ContainsFunc(debindex.Relations(v.Depends), func(group []debindex.Relation) bool {
		r, other := group[0], s[group[0].Name]
		if other == nil || other.Source != v.Source || !other.satisfies(r) {
			return false
		}
		boundedAtSameVersion := strings.HasPrefix(r.Operator, "<") && other.Version == v.Version
		return r.Operator == "=" || boundedAtSameVersion
	})
}

// addCompanions adds companions to a package lock, transitively. A companion is a package whose version is tied to a locked package, as
// udev requires the exact version of libudev1. A machine whose image has another version of udev could not install the locked libudev1
// unless the lock also contains the matching udev.
func (j *job) addCompanions(locked set) {
	var total int64
	// Repeat until a pass adds nothing, because a companion may have companions of its own.
	for before := -1; before != len(locked); {
		before = len(locked)
		for _, v := range j.companions(locked) {
			group := j.withSiblings(v, locked)
			if total+group.size() <= maxCompanions && (v.isStandard() || group.isLikelyOnImages()) {
				maps.Copy(locked, group)
				total += group.size()
			}
		}
	}
}

// companions returns the offers that are tied to newly locked packages: first those of a standard system, and then the smallest.
func (j *job) companions(locked set) []*version {
	fresh := maps.Clone(locked)
	// A version without an index comes from the previous lock or the machine, not from a repository, so it is not newly locked.
	maps.DeleteFunc(fresh, func(_ string, v *version) bool { return v.index == nil })
	sources := map[string]bool{}
	for _, v := range fresh {
		sources[v.Source] = !bootSource.MatchString(v.Source)
	}
	var standard, small []*version
	for _, versions := range j.offers {
		for _, v := range versions {
			switch {
			// Not a companion: it is from an unrelated, kernel or boot source, is for developers, or is not tied to a newly locked
			// version.
			case !sources[v.Source] || forDevelopers.MatchString(v.Name) || !isTied(v, fresh):
			case v.isStandard():
				standard = append(standard, v)
			case v.Size <= maxCompanion:
				small = append(small, v)
			}
		}
	}
	bySize := func(a, b *version) int {
		return cmp.Or(cmp.Compare(a.Size, b.Size), cmp.Compare(a.target(), b.target()))
	}
	slices.SortStableFunc(standard, bySize)
	slices.SortStableFunc(small, bySize)
	return slices.Concat(standard, small)
}

// withSiblings returns a package and its dependencies from the same source package, if they are compatible with the locked packages. An
// image that has the package already has its other dependencies.
func (j *job) withSiblings(v *version, locked set) set {
	group := set{}
	for queue := []*version{v}; len(queue) > 0; queue = queue[1:] {
		next := queue[0]
		if next == nil || next.Source != v.Source || group[next.Name] != nil || !j.mayAdd(next, locked) {
			continue
		}
		group[next.Name] = next
		for _, alternatives := range locked.unmet(next) {
			queue = append(queue, j.findAvailable(alternatives[0].Name, v.Version))
		}
	}
	return group
}

func (v *version) isStandard() bool {
	return slices.Contains([]string{"required", "important", "standard"}, v.Priority)
}

func (s set) isLikelyOnImages() bool {
	return s.size() <= maxWithSiblings && !slices.ContainsFunc(slices.Collect(maps.Keys(s)), forDevelopers.MatchString)
}

func (s set) size() (bytes int64) {
	for _, v := range s {
		bytes += v.Size
	}
	return bytes
}
