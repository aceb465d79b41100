package tmpl

import (
	"regexp"
	"slices"
)

var (
	wholeAction = regexp.MustCompile(`(?s)\{\{.*?\}\}`)
	fieldOrKey  = regexp.MustCompile(`\.Vars\s+"([^"]*)"|\.(\w+)`)
)

// Mentions returns the sorted names by which a template may read a variable, as in .Vars.port or index .Vars "port". It includes the
// names of all other fields, because after {{ with .Vars }} any of them may be a variable.
func Mentions(text string) (names []string) {
	for _, action := range wholeAction.FindAllString(text, -1) {
		for _, match := range fieldOrKey.FindAllStringSubmatch(action, -1) {
			names = append(names, match[1]+match[2])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
