package provider

import (
	"cmp"
	"regexp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
)

// Glob compiles a name in which * matches any characters.
func Glob(name string) *regexp.Regexp {
	quoted := regexp.QuoteMeta(strings.ToValidUTF8(name, "\uFFFD"))
	return regexp.MustCompile("(?s)^" + strings.ReplaceAll(quoted, `\*`, ".*") + "$")
}

// Suggest returns an error suffix such as "; nearest: a, b" for a name that does not exist, or "" if no candidate resembles it.
func Suggest(name string, candidates []string) string {
	if near := Nearest(name, candidates, 3); len(near) > 0 {
		return "; nearest: " + strings.Join(near, ", ")
	}
	return ""
}

// SuggestOrList is like [Suggest], but lists all candidates if none resembles the name. Use it for short lists.
func SuggestOrList(name string, candidates []string) string {
	if len(candidates) == 0 {
		return "; there are none to choose from"
	}
	return cmp.Or(Suggest(name, candidates), "; choose from "+strings.Join(candidates, ", "))
}

// Nearest returns up to n candidates that resemble name, best first: those that differ only in case, then prefixes and substrings,
// then those within a few edits. Ties are sorted by name. The result may be empty.
func Nearest(name string, candidates []string, n int) []string {
	if n <= 0 {
		return nil
	}
	type match struct {
		name  string
		score int
	}
	var matches []match
	wanted := strings.ToLower(name)
	for _, candidate := range candidates {
		if score, ok := distance(wanted, strings.ToLower(candidate)); ok {
			matches = append(matches, match{candidate, score})
		}
	}
	slices.SortFunc(matches, func(a, b match) int { return cmp.Or(cmp.Compare(a.score, b.score), cmp.Compare(a.name, b.name)) })
	matches = slices.CompactFunc(matches, func(a, b match) bool { return a.name == b.name })
	var names []string
	for _, m := range matches[:min(n, len(matches))] {
		names = append(names, m.name)
	}
	return names
}

// maxNameLength bounds the cost of a comparison. Real names of types, zones and images are shorter.
const maxNameLength = 256

// distance returns the edit distance minus a bonus for a common prefix. It returns false for unrelated names.
func distance(name, candidate string) (int, bool) {
	if name == "" || candidate == "" || len(name) > maxNameLength || len(candidate) > maxNameLength {
		return 0, false
	}
	edits := text.Edits(name, candidate)
	prefixLen := 0
	for prefixLen < min(len(name), len(candidate)) && name[prefixLen] == candidate[prefixLen] {
		prefixLen++
	}
	longer, shorter := max(len(name), len(candidate)), min(len(name), len(candidate))
	switch {
	case edits == 0:
		return -longer, true
	// One name begins with the other, or contains it. A substring of fewer than three characters would match by chance.
	case prefixLen == shorter, shorter >= 3 && (strings.Contains(candidate, name) || strings.Contains(name, candidate)):
		return edits - prefixLen, true
	// A weaker match, with half the bonus: the common prefix covers half of the shorter name, or at most half of the longer name
	// differs.
	case 2*prefixLen >= shorter, 2*edits <= longer:
		return edits - prefixLen/2, true
	}
	return 0, false
}

// Find returns the only item with the given name. It returns Invalid if several items match, or, with suggestions, if none does. noun
// describes the items in errors, such as "network". names returns the names that an item goes by, such as its name and its ID.
func Find[T any](noun, name string, all []T, names func(T) []string) (found T, err error) {
	var known []string
	matches := 0
	for _, item := range all {
		itemNames := names(item)
		known = append(known, itemNames...)
		if slices.Contains(itemNames, name) {
			found = item
			matches++
		}
	}
	var none T
	switch matches {
	case 0:
		return none, Errorf(Invalid, "there is no %s %q%s", noun, name, Suggest(name, known))
	case 1:
		return found, nil
	}
	return none, Errorf(Invalid, "there is more than one %s %q: give its ID", noun, name)
}
