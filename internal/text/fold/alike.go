package fold

import (
	"regexp"
	"slices"
	"strings"
)

// Few is the largest number of machines that people are shown one by one.
const Few = 10

// incidental matches what differs between machines that have the same to say. Exit codes, ports and versions are not among it.
var incidental = regexp.MustCompile(strings.Join([]string{
	`\b\d{1,3}(\.\d{1,3}){3}\b`,                    // an address
	`\b(\d{4}-\d\d-\d\d[T ])?\d\d:\d\d:\d\d[.\d]*`, // a time
	`\b(\d+(\.\d+)?([nµm]?s|[mhd]))+\b`,            // a duration
	`\[\d+\]`,                                      // a process
	`\b\d+ of \d+\b`,                               // a measure
	`\bm-[a-z2-7]{16}\b`,                           // a machine's ID
}, "|"))

var numbered = regexp.MustCompile(`[[:alnum:]-]+-\d+\b`)

// Likeness returns a key that is equal for texts that say the same about different machines of a pool.
func Likeness(machine, text string) string {
	pool, _ := Split(machine)
	return numbered.ReplaceAllStringFunc(incidental.ReplaceAllString(text, "*"), func(name string) string {
		if prefix, _ := Split(name); prefix == pool {
			return "*"
		}
		return name
	})
}

// Alike groups the items whose texts have the same [Likeness], as [By] does. Unless folded, each item is a group, in the given order.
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

// These bound the ranges that name a group in a table and in a sentence.
const (
	maxCellRanges  = 6
	maxTitleRanges = 100
)

// Cell names the group in a table, which should count it in another column.
func (g Group[T]) Cell() string { return Brief(g.Names, maxCellRanges) }

// Title names the group in a sentence.
func (g Group[T]) Title() string { return Brief(g.Names, maxTitleRanges) }

// Say returns the text of the first item, and says whose it is if another one has other words.
func (g Group[T]) Say(text func(T) string) string {
	first := text(g.Items[0])
	if first != "" && slices.ContainsFunc(g.Items, func(item T) bool { return text(item) != first }) {
		return first + " (as on " + g.Names[0] + ")"
	}
	return first
}

// Last moves the groups whose first item is an exception to the end, also if they are the majority.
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

// List writes names whose order matters without leaving any out. It folds only many that are in their natural order.
func List(names []string) string {
	if len(names) > Few && slices.IsSortedFunc(names, Compare) {
		return Names(names)
	}
	return strings.Join(names, ", ")
}
