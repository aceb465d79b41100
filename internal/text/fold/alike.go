package fold

import (
	"regexp"
	"slices"
	"strings"
)

// Few is the largest number of machines that are listed individually in output.
const Few = 10

// incidental matches the details that vary between machines which report the same problem. Exit codes, ports and versions are
// significant, and are not matched.
var incidental = regexp.MustCompile(strings.Join([]string{
	`\b\d{1,3}(\.\d{1,3}){3}\b`,                    // an address
	`\b(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d[.\d]*`, // a time
	`\b(\d+(\.\d+)?([nµm]?s|[mhd]))+\b`,            // a duration
	`\[\d+\]`,                                      // a process ID
	`\b\d+ of \d+\b`,                               // a count, such as 3 of 5
	`\bm-[a-z2-7]{16}\b`,                           // a machine's ID
}, "|"))

var numbered = regexp.MustCompile(`[[:alnum:]-]+-\d+\b`)

// Likeness returns a key for grouping similar messages from the machines of a pool. It replaces incidental details and the names of the
// pool's machines with "*": for web-1, "web-1 is silent since 11:40:02" becomes "* is silent since *".
func Likeness(machine, text string) string {
	pool, _ := Split(machine)
	return numbered.ReplaceAllStringFunc(incidental.ReplaceAllString(text, "*"), func(name string) string {
		if prefix, _ := Split(name); prefix == pool {
			return "*"
		}
		return name
	})
}

// Alike groups the items whose texts have the same [Likeness], ordered as by [By]. If folded is false, each item is its own group, in
// the given order.
func Alike[T any](items []T, name, text func(T) string, folded bool) []Group[T] {
	if folded {
		return By(items, name, func(item T) string { return Likeness(name(item), text(item)) })
	}
	groups := make([]Group[T], len(items))
	for i, item := range items {
		groups[i] = Group[T]{[]string{name(item)}, []T{item}}
	}
	return groups
}

// These are the maximum numbers of name ranges that Cell and Title list.
const (
	maxCellRanges  = 6
	maxTitleRanges = 100
)

// Cell abbreviates the group's names for a table cell. It may omit names, so the table should show their number in another column.
func (g Group[T]) Cell() string { return Brief(g.Names, maxCellRanges) }

// Title abbreviates the group's names for a sentence.
func (g Group[T]) Title() string { return Brief(g.Names, maxTitleRanges) }

// Say returns the text of the group's first item. If the items' texts are not identical, it appends that item's name, as in "(as on
// web-1)".
func (g Group[T]) Say(text func(T) string) string {
	first := text(g.Items[0])
	if first != "" && slices.ContainsFunc(g.Items, func(item T) bool { return text(item) != first }) {
		return first + " (as on " + g.Names[0] + ")"
	}
	return first
}

// Last moves each group whose first item satisfies exception to the end, regardless of its size.
func Last[T any](groups []Group[T], exception func(T) bool) []Group[T] {
	var usual, others []Group[T]
	for _, g := range groups {
		if exception(g.Items[0]) {
			others = append(others, g)
		} else {
			usual = append(usual, g)
		}
	}
	return append(usual, others...)
}

// List formats names without reordering or omitting any. It uses ranges only if there are more than [Few] names and they are already
// sorted.
func List(names []string) string {
	if len(names) > Few && slices.IsSortedFunc(names, Compare) {
		return Names(names)
	}
	return strings.Join(names, ", ")
}
