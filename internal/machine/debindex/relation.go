package debindex

import (
	"strings"

	debversion "github.com/knqyf263/go-deb-version"
)

// Relation refers to a package, with an optional version constraint, as in "libc6 (>= 2.34)".
type Relation struct{ Name, Operator, Version string }

// Relations parses a field such as "libc6 (>= 2.34), perl:any | python3" into its groups of alternatives. No group is empty.
func Relations(field string) (groups [][]Relation) {
	for group := range strings.SplitSeq(field, ",") {
		var alternatives []Relation
		for text := range strings.SplitSeq(group, "|") {
			name, constraint, _ := strings.Cut(text, "(")
			name, _, _ = strings.Cut(strings.TrimSpace(name), ":")
			constraint = strings.Trim(constraint, ") \t\n")
			version := strings.TrimLeft(constraint, "<=>")
			if name != "" {
				alternatives = append(alternatives, Relation{name, constraint[:len(constraint)-len(version)], strings.TrimSpace(version)})
			}
		}
		if len(alternatives) > 0 {
			groups = append(groups, alternatives)
		}
	}
	return groups
}

// Allows reports whether a version satisfies the relation. The empty version of a virtual package satisfies only a relation without an
// operator.
func (r Relation) Allows(version string) bool {
	if r.Operator == "" || version == "" {
		return r.Operator == ""
	}
	switch order := Compare(version, r.Version); {
	case order < 0:
		return r.Operator[0] == '<'
	case order > 0:
		return r.Operator[0] == '>'
	}
	return r.Operator != "<<" && r.Operator != ">>"
}

// Compare orders versions by deb-version(7), and invalid ones as text.
func Compare(a, b string) int {
	x, errA := debversion.NewVersion(a)
	y, errB := debversion.NewVersion(b)
	if errA != nil || errB != nil {
		return strings.Compare(a, b)
	}
	return x.Compare(y)
}
