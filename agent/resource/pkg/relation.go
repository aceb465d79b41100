package pkg

import (
	"slices"
	"strings"
)

// relation is a package name with an optional version constraint, such as "libc6 (>= 2.36)" (deb-control(5)).
type relation struct {
	name, operator, version string
}

// relations parses fields such as Depends into groups of alternatives.
func (s stanza) relations(fields ...string) [][]relation {
	var groups [][]relation
	for _, field := range fields {
		value := s.field(field)
		if value == "" {
			continue
		}
		for _, group := range strings.Split(value, ",") {
			var alternatives []relation
			for _, one := range strings.Split(group, "|") {
				name, constraint, _ := strings.Cut(one, "(")
				name, _, _ = strings.Cut(strings.TrimSpace(name), ":")
				constraint, _, _ = strings.Cut(strings.TrimSpace(constraint), ")")
				version := strings.TrimLeft(constraint, "<>=")
				if name != "" {
					alternatives = append(alternatives, relation{name, strings.TrimSuffix(constraint, version), strings.TrimSpace(version)})
				}
			}
			if len(alternatives) > 0 {
				groups = append(groups, alternatives)
			}
		}
	}
	return groups
}

// allows reports whether a version meets the constraint. A virtual package without a version meets none.
func (r relation) allows(version string) bool {
	if r.operator == "" || version == "" {
		return r.operator == ""
	}
	switch c := compareVersions(version, r.version); {
	case c < 0:
		return r.operator[0] == '<'
	case c > 0:
		return r.operator[0] == '>'
	}
	return r.operator != "<<" && r.operator != ">>"
}

// packageSet maps real and virtual package names to the packages that provide them. A package provides its own name.
type packageSet map[string][]provider

type provider struct{ name, version string }

func (set packageSet) add(s stanza) {
	name := s.name()
	set[name] = append(set[name], provider{name, s.version()})
	for _, r := range slices.Concat(s.relations("Provides")...) {
		set[r.name] = append(set[r.name], provider{name, r.version})
	}
}

// has reports whether the set contains a real package of that name.
func (set packageSet) has(name string) bool {
	return slices.ContainsFunc(set[name], func(p provider) bool { return p.name == name })
}

// matches reports whether a package other than except matches one of the relations.
func (set packageSet) matches(relations []relation, except string) bool {
	return slices.ContainsFunc(relations, func(r relation) bool {
		return slices.ContainsFunc(set[r.name], func(p provider) bool { return p.name != except && r.allows(p.version) })
	})
}

// unmet returns the groups in a dependency field that the set does not satisfy.
func (set packageSet) unmet(s stanza, field string) [][]relation {
	return slices.DeleteFunc(s.relations(field), func(group []relation) bool { return set.matches(group, "") })
}

// conflicts reports whether a package conflicts with or breaks another one in the set.
func (set packageSet) conflicts(s stanza) bool {
	return set.matches(slices.Concat(s.relations("Conflicts", "Breaks")...), s.name())
}
