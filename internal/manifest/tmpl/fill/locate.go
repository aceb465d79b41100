package fill

import (
	"regexp"
	"slices"
	"strings"
)

var (
	keyPattern   = regexp.MustCompile(`^\w+:`)
	blockPattern = regexp.MustCompile(`\{\{-?\s*(if|range|with)\b`)
)

// Locate maps the position of a validation error in the outline (the rendered template, with placeholders for its values) to a line of
// the original template, or to line 1 if none matches. Lines and columns count from 1.
//
// certain is false if the error might disappear with the real values. In "size: {{ .Params.n }}", an error at the key is certain, and
// an error at the value is not.
func (o *Outline) Locate(template string, line, column int) (source int, certain bool) {
	lines, sources := strings.Split(o.Text, "\n"), strings.Split(template, "\n")
	if line < 1 || line > len(lines) {
		return 1, false
	}
	text := lines[line-1]
	// Template actions can shift lines, so match the line by its text up to the first placeholder, which begins with o.Mark.
	literalPrefix, _, hasValue := strings.Cut(text, o.Mark)
	matches := func(s string) bool { return strings.HasPrefix(s, literalPrefix) }
	source = line
	if line > len(sources) || !matches(sources[line-1]) {
		source = max(1, 1+slices.IndexFunc(sources, matches))
	}
	characters := []rune(literalPrefix)
	rest := string(characters[min(max(column-1, 0), len(characters)):])
	switch {
	case keyPattern.MatchString(rest):
		return source, true
	case hasValue, strings.HasPrefix(rest, "|"), strings.HasPrefix(rest, ">"):
		return source, false
	}
	// A field that is empty may get its content from a branch that the placeholders did not take.
	return source, rest != "" || !blockPattern.MatchString(template)
}
