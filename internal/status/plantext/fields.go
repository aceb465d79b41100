package plantext

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const fullHint = " (--full shows all)"

// extent bounds the fields of a change, the lines of a field's diff, and the characters of a line.
type extent struct{ fields, lines, width int }

// A new object only repeats its manifest. An update is what people review, so it is cut only where nobody would read on.
var (
	createExtent = extent{fields: 60, lines: 10, width: 120}
	updateExtent = extent{fields: 500, lines: 500, width: 2000}
)

// Fields returns the differences of an object that exists.
func (w Writer) Fields(fields []*provisionrv1.FieldChange) []Line {
	return w.fields(fields, nil, updateExtent)
}

// edits returns what the user has changed in an object.
func (w Writer) edits(c *provisionrv1.Change) []Line {
	summary, defaults := c.GetOverview().GetSummary(), c.GetOverview().GetDefaults()
	switch {
	case c.GetAction() != "create":
		return w.fields(c.GetFields(), defaults, updateExtent)
	case len(summary) > 0 && !w.Whole:
		return w.fields(summary, defaults, createExtent)
	}
	return w.fields(c.GetFields(), defaults, createExtent)
}

// namedEntry matches the path of a list's entry that has a name, or of one of its settings, such as files[/etc/motd].mode.
var namedEntry = regexp.MustCompile(`^([\w.]+)\[([^]]*[^]\d][^]]*)\](?:\.(.+))?$`)

// labelOf names a field for people. isName reports that the field is only the name of a list's entry, which comes and goes with it.
func labelOf(f *provisionrv1.FieldChange) (label string, isName bool) {
	path := linediff.Visible(strings.TrimPrefix(f.GetPath(), "spec."))
	match := namedEntry.FindStringSubmatch(path)
	if match == nil {
		return path, false
	}
	list, entry, setting := match[1], match[2], match[3]
	isName = (setting == "name" || setting == "path") && f.GetBefore()+f.GetAfter() == entry
	if isName || setting == "" || list == "files" && setting == "content" {
		return list + " " + entry, isName
	}
	return list + " " + entry + ", " + setting, false
}

// spaced sets the signs of a unified diff apart from its text, and drops the position of a hunk that begins at the first line.
func spaced(diff []string) (lines []string) {
	for i, line := range diff {
		switch {
		case i == 0 && (strings.HasPrefix(line, "@@ -1,") || strings.HasPrefix(line, "@@ -0,")):
		case len(line) > 1 && strings.Contains("+- ", line[:1]):
			lines = append(lines, line[:1]+" "+line[1:])
		default:
			lines = append(lines, line)
		}
	}
	return lines
}

func (w Writer) fields(fields []*provisionrv1.FieldChange, defaults []string, most extent) (lines []Line) {
	add := func(format string, args ...any) { lines = append(lines, Line{Text: fmt.Sprintf(format, args...)}) }
	for i, f := range fields {
		if i == most.fields && !w.Whole {
			add("    and %s%s", text.Count(len(fields)-i, "more field"), fullHint)
			break
		}
		path, isName := labelOf(f)
		before, after := w.cut(linediff.Value(f.GetBefore()), most), w.cut(linediff.Value(f.GetAfter()), most)
		if slices.Contains(defaults, f.GetPath()) {
			after += " (the default)"
		}
		switch {
		case isName && before == "":
			add("    %s: (added)", path)
		case isName && after == "":
			add("    %s: (no longer listed)", path)
		case f.GetDiff() != "":
			add("    %s:", path)
			lines = append(lines, w.diff(spaced(linediff.Lines(f.GetDiff())), most)...)
		case before == "":
			add("    %s: %s", path, after)
		case after == "":
			add("    %s: %s -> (none)", path, before)
		default:
			add("    %s: %s -> %s", path, before, after)
		}
	}
	return lines
}

// Diff returns the lines of a unified diff.
func (w Writer) Diff(diff string) []Line { return w.diff(linediff.Lines(diff), updateExtent) }

func (w Writer) diff(all []string, most extent) (lines []Line) {
	for i, line := range all {
		if i == most.lines && !w.Whole {
			return append(lines, Line{Text: fmt.Sprintf("      and %s%s", text.Count(len(all)-i, "more line"), fullHint)})
		}
		tone := Plain
		switch {
		case strings.HasPrefix(line, "-"):
			tone = Bad
		case strings.HasPrefix(line, "+"):
			tone = Good
		}
		lines = append(lines, Line{tone, "      " + w.cut(line, most)})
	}
	return lines
}

func (w Writer) cut(s string, most extent) string {
	more := utf8.RuneCountInString(s) - most.width
	if more <= 0 || w.Whole {
		return s
	}
	return fmt.Sprintf("%s… and %s%s", string([]rune(s)[:most.width]), text.Count(more, "more character"), fullHint)
}
