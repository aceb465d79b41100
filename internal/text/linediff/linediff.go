// Package linediff compares texts line by line, and prepares the result for people.
package linediff

import (
	"strconv"
	"strings"
	"unicode"

	"github.com/aymanbagabas/go-udiff"
	"github.com/rogpeppe/go-internal/diff"
)

// Unified returns the hunks of a unified diff with three lines of context, or "" for equal texts.
//
// It runs two diff libraries and returns the shorter result. An exact diff takes quadratic time, so both use heuristics that can show
// unchanged lines as changed, which would bury the real change. Package diff does so where no line is unique, and udiff when more than
// 50 lines change.
func Unified(before, after string) string {
	best := stripHeader(string(diff.Diff("a", []byte(before), "b", []byte(after))))
	if before == "" || after == "" {
		return best
	}
	other, err := udiff.ToUnified("a", "b", before, udiff.Lines(before, after), udiff.DefaultContextLines)
	if other = stripHeader(other); err == nil && strings.Count(other, "\n") < strings.Count(best, "\n") {
		return other
	}
	return best
}

func stripHeader(diff string) string {
	_, rest, _ := strings.Cut(diff, "+++ b\n")
	return rest
}

var trailing = strings.NewReplacer(" ", "·", "\t", `\t`)

// Lines splits a diff into lines without their line breaks. Added and removed lines show their trailing spaces. See also [Visible].
func Lines(diff string) []string {
	var lines []string
	for line := range strings.Lines(diff) {
		line = strings.TrimSuffix(line, "\n")
		if strings.HasPrefix(line, "+") || strings.HasPrefix(line, "-") {
			text := strings.TrimRight(line, " \t")
			line = text + trailing.Replace(line[len(text):])
		}
		lines = append(lines, Visible(line))
	}
	return lines
}

// Value prepares a value that is shown within a line. It is quoted if space at either end would go unnoticed.
func Value(s string) string {
	if strings.TrimSpace(s) != s {
		return strconv.Quote(s)
	}
	return Visible(s)
}

// Visible writes characters that have no glyph, except tabs, as escapes such as \r or \u202e. Dropping them would hide a
// difference, and a terminal or browser that obeys them can hide or reorder other text.
func Visible(s string) string {
	var out strings.Builder
	for _, r := range s {
		if r == '\t' || unicode.IsPrint(r) {
			out.WriteRune(r)
		} else {
			out.WriteString(strings.Trim(strconv.QuoteRune(r), "'"))
		}
	}
	return out.String()
}
