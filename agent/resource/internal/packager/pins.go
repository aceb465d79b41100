package packager

import (
	"cmp"
	"context"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	debversion "github.com/knqyf263/go-deb-version"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/internal/errs"
)

// maxSimulations bounds the search of [PinDependencies]. Most pins need one simulation for each level of dependencies.
const maxSimulations = 64

// Apt runs apt-get or apt-cache, with the caller's options before the given arguments.
type Apt func(ctx context.Context, program string, args ...string) (host.Result, error)

// PinDependencies returns the extra arguments that `apt-get install` needs to accept targets such as "app=1.0", "tool" and "unwanted-".
// apt considers only the newest version of a package unless a version is given, so it rejects app=1.0 if that depends on lib 1.0 and
// lib 2.0 exists. This function simulates the installation, adds versions that satisfy the unmet dependencies ("lib=1.0"), and repeats.
// Installed packages that apt would remove get a matching version instead, if there is one.
//
// Each result is NAME=VERSION, or NAME if apt's default version works. It replaces an unversioned target of the same name. Nothing on
// the machine changes. The error is errs.NotFound or errs.Conflict if apt still rejects the request.
func PinDependencies(ctx context.Context, apt Apt, targets []string) ([]string, error) {
	s := &pinSearch{apt: apt, targets: targets, available: map[string][]string{}}
	plan, err := s.solve(ctx)
	if err != nil {
		return nil, err
	}
	for _, step := range ParseAptSimulation(plan) {
		if step.Action != AptRemove {
			continue
		}
		name := step.Name
		// Skip a package that the caller wants removed ("name-"), or that already has a version.
		if slices.Contains(targets, name+"-") || s.version(name) != "" {
			continue
		}
		// Try to keep the package by requesting it, and backtrack if that has no solution.
		limits, named := slices.Clone(s.limits), s.requested
		s.requested = append(s.requested, name)
		if _, err := s.solve(ctx); errs.Is(err, errs.Conflict) || errs.Is(err, errs.NotFound) {
			s.limits, s.requested = limits, named
		} else if err != nil {
			return nil, err
		}
	}
	return s.chosen(), nil
}

// pinSearch is the state of [PinDependencies].
type pinSearch struct {
	apt     Apt
	targets []string
	// available caches the versions of packages, with the one that apt prefers first.
	available map[string][]string
	// limits are the conditions that decide the versions of packages that the caller has not pinned.
	limits []versionLimit
	// requested lists packages that are added to the request without a version, so that apt reports why it cannot install them.
	requested   []string
	simulations int
}

// versionLimit is a condition that one package, the owner, puts on the version of another.
type versionLimit struct {
	owner, name string
	// operator consists of the characters <, = and >. It is empty if any version will do.
	operator, version string
	// excludes reverses the condition, as Breaks and Conflicts do.
	excludes bool
}

func (l versionLimit) allows(version string) bool {
	have, errHave := debversion.NewVersion(version)
	bound, errBound := debversion.NewVersion(l.version)
	if errHave != nil || errBound != nil {
		return false
	}
	order := []string{"<", "=", ">"}[1+cmp.Compare(have.Compare(bound), 0)]
	return strings.Contains(l.operator, order) != l.excludes
}

// solve simulates until apt accepts, and returns apt's plan.
func (s *pinSearch) solve(ctx context.Context) (string, error) {
	const verb = "install the pinned versions"
	var refusal error
	for ; s.simulations < maxSimulations; s.simulations++ {
		unpinned := slices.DeleteFunc(slices.Clone(s.targets), func(name string) bool { return s.version(name) != "" })
		r, err := s.apt(ctx, "apt-get", slices.Concat([]string{"--simulate", "--allow-downgrades", "install"}, unpinned, s.chosen())...)
		if err != nil {
			return "", errs.New(errs.Unavailable, "cannot %s: %w", verb, err)
		}
		if r.Exit == 0 {
			return string(r.Stdout), nil
		}
		refusal = Classify(verb, r)
		progress, err := s.resolveUnmet(ctx, unmetDependencies(string(r.Stdout)))
		if err != nil || !progress {
			return "", cmp.Or(err, refusal)
		}
	}
	return "", errs.New(errs.Internal, "cannot %s: no matching dependencies were found in %d attempts: %v", verb, maxSimulations, refusal).
		WithHint("list the dependencies under packages, with their versions")
}

// resolveUnmet changes the request to satisfy the unmet dependencies, and reports whether it changed anything.
func (s *pinSearch) resolveUnmet(ctx context.Context, unmet [][]versionLimit) (progress bool, err error) {
	simulated := map[string]string{}
	for _, l := range slices.Concat(unmet...) {
		for _, name := range []string{l.owner, l.name} {
			if err := s.lookUp(ctx, name); err != nil {
				return false, err
			}
			simulated[name] = s.version(name)
		}
	}
	outdated := func(l versionLimit) bool {
		return s.version(l.owner) != simulated[l.owner] || s.version(l.name) != simulated[l.name]
	}
	for _, alternatives := range unmet {
		if slices.ContainsFunc(alternatives, outdated) {
			continue // An earlier change in this loop may have satisfied this dependency.
		}
		// Try three fixes in order. Each call changes the request when it returns true, so only the first fix that works is applied.
		if slices.ContainsFunc(alternatives, s.pinDependency) || slices.ContainsFunc(alternatives, s.repinOwner) ||
			slices.ContainsFunc(alternatives, s.requestDependency) {
			progress = true
		}
	}
	return progress, nil
}

// pinDependency gives a dependency the version that its owner needs, if the owner's own version follows from a pin.
func (s *pinSearch) pinDependency(l versionLimit) bool {
	return l.operator != "" && s.version(l.owner) != "" && s.restrict(l)
}

// repinOwner picks another version of a package whose dependency conflicts with a pin. For an exact dependency it first tries the
// dependency's version, because packages built from one source share their version.
func (s *pinSearch) repinOwner(l versionLimit) bool {
	own, other := s.version(l.owner), s.version(l.name)
	neitherPinned := own == "" && other == ""
	if l.operator == "" || neitherPinned || len(s.available[l.owner]) == 0 {
		return false
	}
	if l.operator == "=" && s.restrict(versionLimit{owner: l.name, name: l.owner, operator: "=", version: other}) {
		return true
	}
	// Otherwise rule out the owner's current version, so that the next best one is tried.
	return s.restrict(versionLimit{name: l.owner, operator: "=", version: cmp.Or(own, s.available[l.owner][0]), excludes: true})
}

// requestDependency adds a dependency to the request. It is for the case where apt reports only that it "is not going to be installed".
func (s *pinSearch) requestDependency(l versionLimit) bool {
	asked := s.version(l.name) != "" || slices.Contains(s.requested, l.name) || slices.Contains(s.targets, l.name)
	if l.excludes || asked || s.fixed(l.name) || len(s.available[l.name]) == 0 {
		return false
	}
	s.requested = append(s.requested, l.name)
	return true
}

// restrict adds a limit if that selects a different version of the package, and reports whether it did. It then drops the limits that
// the package's previous version imposed on other packages.
func (s *pinSearch) restrict(l versionLimit) bool {
	if s.fixed(l.name) {
		return false
	}
	before := s.version(l.name)
	s.limits = append(s.limits, l)
	if after := s.version(l.name); after == "" || after == before {
		s.limits = s.limits[:len(s.limits)-1]
		return false
	}
	s.limits = slices.DeleteFunc(s.limits, func(old versionLimit) bool { return old.owner == l.name })
	return true
}

// fixed reports whether the caller pins or removes a package.
func (s *pinSearch) fixed(name string) bool {
	return slices.ContainsFunc(s.targets, func(t string) bool { return t == name+"-" || strings.HasPrefix(t, name+"=") })
}

// version returns the version that the caller or the limits give a package, or "" if they give none.
func (s *pinSearch) version(name string) string {
	for _, t := range s.targets {
		if version, ok := strings.CutPrefix(t, name+"="); ok {
			return version
		}
	}
	if !slices.ContainsFunc(s.limits, func(l versionLimit) bool { return l.name == name }) {
		return ""
	}
	for _, version := range s.available[name] {
		if !slices.ContainsFunc(s.limits, func(l versionLimit) bool { return l.name == name && !l.allows(version) }) {
			return version
		}
	}
	return ""
}

// chosen returns the arguments that the search has added.
func (s *pinSearch) chosen() []string {
	args := slices.DeleteFunc(slices.Clone(s.requested), func(name string) bool { return s.version(name) != "" })
	for _, name := range slices.Sorted(maps.Keys(s.available)) {
		if version := s.version(name); version != "" && !s.fixed(name) {
			args = append(args, name+"="+version)
		}
	}
	return args
}

// lookUp reads the versions of a package, except those that apt's preferences forbid.
func (s *pinSearch) lookUp(ctx context.Context, name string) error {
	if _, known := s.available[name]; known {
		return nil
	}
	r, err := s.apt(ctx, "apt-cache", "-o", "APT::Cmd::Pattern-Only=true", "policy", name)
	if err != nil {
		return errs.New(errs.Unavailable, "cannot list the versions of %s: %w", name, err)
	}
	if r.Exit != 0 {
		return Classify("list the versions of "+name, r)
	}
	var versions []string
	priorities := map[string]int{}
	for _, row := range policyLine.FindAllStringSubmatch(string(r.Stdout), -1) {
		versions = append(versions, row[1])
		priorities[row[1]], _ = strconv.Atoi(row[2]) // The pattern admits only digits.
	}
	slices.SortStableFunc(versions, func(a, b string) int { return cmp.Compare(priorities[b], priorities[a]) })
	s.available[name] = versions
	return nil
}

var (
	// policyLine matches a version with a positive priority in the table of apt-cache policy, which has the newest first.
	policyLine = regexp.MustCompile(`(?m)^ (?:\*\*\*|   ) (\S+) ([1-9]\d*)\b`)
	// unmetLine matches " app : Depends: lib (= 1.0) but 2.0 is to be installed". The following lines of one package omit its name, and
	// alternatives omit the kind of dependency too.
	unmetLine = regexp.MustCompile(`^ +(?:(\S+) : )?(?:([A-Za-z-]+): )?(\S+)(?: \(([<=>]+) (\S+)\))?`)
)

// unmetDependencies returns the dependencies that apt-get lists as unmet, each with its alternatives.
func unmetDependencies(output string) (unmet [][]versionLimit) {
	_, list, _ := strings.Cut(output, "packages have unmet dependencies:\n")
	var owner, kind string
	for line := range strings.Lines(list) {
		m := unmetLine.FindStringSubmatch(line)
		if m == nil {
			break
		}
		owner, kind = cmp.Or(m[1], owner), cmp.Or(m[2], kind)
		excludes := kind == "Breaks" || kind == "Conflicts"
		if !excludes && !strings.HasSuffix(kind, "Depends") {
			continue
		}
		// A line with a kind, such as "Depends:", starts a new dependency. Any other is an alternative to the last one.
		if m[2] != "" {
			unmet = append(unmet, nil)
		}
		l := versionLimit{owner: owner, name: strings.TrimSuffix(m[3], ":any"), operator: m[4], version: m[5], excludes: excludes}
		unmet[len(unmet)-1] = append(unmet[len(unmet)-1], l)
	}
	return unmet
}
