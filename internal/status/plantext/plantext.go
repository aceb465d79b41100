// Package plantext words a plan for people. The command line and the console only colour and place its lines. It is pure.
package plantext

import (
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/text"
	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Tone is how a line stands out.
type Tone string

// The tones, named like the console's CSS classes.
const (
	Plain Tone = ""
	Good  Tone = "good"
	Warn  Tone = "warn"
	Bad   Tone = "bad"
)

// Line is one indented line, without characters that would control a terminal.
type Line struct {
	Tone Tone
	Text string
}

// Section is what a plan says about one object.
type Section struct {
	Heading       Line
	Fields, Notes []Line
	// New is true if the fields only repeat the manifest, and Provider if the section only says what a provider uses.
	New, Provider bool
}

// Writer words plans. The zero value shortens long differences, counts what it leaves out, and folds equal machines.
type Writer struct {
	// Whole leaves nothing out, and Unfolded gives each machine its own line.
	Whole, Unfolded bool
}

const fullHint = " (--full shows all)"

// extent bounds the fields of a change, the lines of a field's diff, and the characters of a line.
type extent struct{ fields, lines, width int }

// A new object only repeats its manifest. An update is what people review, so it is cut only where nobody would read on.
var (
	createExtent = extent{fields: 60, lines: 10, width: 120}
	updateExtent = extent{fields: 500, lines: 500, width: 2000}
)

// Losses returns what the changes remove or expose.
func (w Writer) Losses(changes []*provisionrv1.Change) (lines []Line) {
	for _, c := range changes {
		lines = append(lines, w.List(Bad, "! "+nameOf(c)+": ", c.GetLosses())...)
	}
	return lines
}

// Sections returns all of a plan but its losses and summary. The background comes first, so that the changes stay on the screen.
func (w Writer) Sections(changes []*provisionrv1.Change) []Section {
	var background, changing []Section
	for _, c := range changes {
		provider := w.List(Plain, "  provider: ", c.GetProvider())
		s := Section{Heading: headingOf(c), New: c.GetAction() == "create", Notes: slices.Concat(
			w.List(Plain, "  machine: ", c.GetMachines()),
			w.List(Plain, "  move: ", c.GetMoves()),
			w.List(Plain, "  effect: ", c.GetEffects()),
			w.List(Warn, "  interrupts: ", c.GetInterrupts()),
			w.List(Plain, "  outlook: ", c.GetOutlook()),
			w.List(Warn, "  warning: ", c.GetWarnings()),
			w.List(Bad, "  error: ", c.GetErrors()),
		)}
		if !acts(c) {
			if s.Notes = append(provider, s.Notes...); len(s.Notes) > 0 {
				background = append(background, s)
			}
			continue
		}
		if len(provider) > 0 {
			background = append(background, Section{Heading: Line{Text: "  " + nameOf(c) + ": at its provider"}, Notes: provider, Provider: true})
		}
		most := updateExtent
		if s.New {
			most = createExtent
		}
		s.Fields = w.fields(c.GetFields(), most)
		changing = append(changing, s)
	}
	return append(background, changing...)
}

// Summary is the last line of a plan.
func Summary(changes []*provisionrv1.Change) string {
	if CountChanging(changes) == 0 {
		return fmt.Sprintf("nothing to change: %s as in the manifest", text.Count(len(changes), "object"))
	}
	counts := map[string]int{}
	for _, c := range changes {
		counts[c.GetAction()]++
	}
	created, kept := counts["create"], counts["none"]
	return fmt.Sprintf("plan: %d to create, %d to change, %d as they are", created, len(changes)-created-kept, kept)
}

// CountChanging counts the changes that do something.
func CountChanging(changes []*provisionrv1.Change) int { return count(changes, acts) }

// CountRefused counts the changes that have errors.
func CountRefused(changes []*provisionrv1.Change) int {
	return count(changes, func(c *provisionrv1.Change) bool { return len(c.GetErrors()) > 0 })
}

func count(changes []*provisionrv1.Change, counts func(*provisionrv1.Change) bool) (n int) {
	for _, c := range changes {
		if counts(c) {
			n++
		}
	}
	return n
}

func acts(c *provisionrv1.Change) bool { return c.GetAction() != "none" || len(c.GetMachines()) > 0 }

func nameOf(c *provisionrv1.Change) string { return strings.ToLower(c.GetKind()) + " " + c.GetName() }

func headingOf(c *provisionrv1.Change) Line {
	sign, tone := "~", Warn
	switch c.GetAction() {
	case "create":
		sign, tone = "+", Good
	case "delete":
		sign, tone = "-", Bad
	case "none":
		sign, tone = " ", Plain
	}
	return Line{tone, fmt.Sprintf("%s %s: %s", sign, nameOf(c), c.GetAction())}
}

// List returns sentences of a change, each after a prefix.
func (w Writer) List(tone Tone, prefix string, sentences []string) (lines []Line) {
	if !w.Unfolded {
		sentences = Fold(sentences)
	}
	for _, s := range sentences {
		lines = append(lines, Line{tone, prefix + oneLine.Replace(text.Plain(s))})
	}
	return lines
}

var oneLine = strings.NewReplacer("\n", " ", "\t", " ")

// Fields returns the differences of an object that exists.
func (w Writer) Fields(fields []*provisionrv1.FieldChange) []Line {
	return w.fields(fields, updateExtent)
}

func (w Writer) fields(fields []*provisionrv1.FieldChange, most extent) (lines []Line) {
	add := func(format string, args ...any) { lines = append(lines, Line{Text: fmt.Sprintf(format, args...)}) }
	for i, f := range fields {
		if i == most.fields && !w.Whole {
			add("    and %s%s", text.Count(len(fields)-i, "more field"), fullHint)
			break
		}
		path := linediff.Visible(f.GetPath())
		before, after := w.cut(linediff.Value(f.GetBefore()), most), w.cut(linediff.Value(f.GetAfter()), most)
		switch {
		case f.GetDiff() != "":
			add("    %s:", path)
			lines = append(lines, w.diff(f.GetDiff(), most)...)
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
func (w Writer) Diff(diff string) []Line { return w.diff(diff, updateExtent) }

func (w Writer) diff(diff string, most extent) (lines []Line) {
	all := linediff.Lines(diff)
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
