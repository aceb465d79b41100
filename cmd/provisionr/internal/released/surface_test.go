package released

import (
	"fmt"
	"maps"
	"slices"
	"strings"
)

// A surface is the public API of a release. It maps each item, such as a message or a command, to its parts, such as fields or flags,
// and each part to its description.
type surface map[string]map[string]string

func (s surface) add(item, part, description string) {
	if s[item] == nil {
		s[item] = map[string]string{}
	}
	if part != "" {
		s[item][part] = description
	}
}

// A change is an item, or a part of one, that is missing or has another description.
type change struct {
	item, part, was, is string
	gone                bool
}

func (c change) String() string {
	switch {
	case c.part == "":
		return c.item + " is gone"
	case c.gone:
		return fmt.Sprintf("%s: %s is gone (it was %q)", c.item, c.part, c.was)
	}
	return fmt.Sprintf("%s: %s was %q, and is %q", c.item, c.part, c.was, c.is)
}

// breakingChanges lists everything in s that is missing or different in today. It ignores additions.
func (s surface) breakingChanges(today surface) (changes []change) {
	for _, item := range slices.Sorted(maps.Keys(s)) {
		if today[item] == nil {
			changes = append(changes, change{item: item, gone: true})
			continue
		}
		for _, part := range slices.Sorted(maps.Keys(s[item])) {
			if is, there := today[item][part]; !there || is != s[item][part] {
				changes = append(changes, change{item, part, s[item][part], is, !there})
			}
		}
	}
	return changes
}

// String returns one line for each item, followed by an indented line for each of its parts.
func (s surface) String() string {
	var b strings.Builder
	for _, item := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintln(&b, item)
		for _, part := range slices.Sorted(maps.Keys(s[item])) {
			fmt.Fprintln(&b, strings.TrimRight("\t"+part+"\t"+s[item][part], "\t"))
		}
	}
	return b.String()
}

// parseSurface reads what String wrote.
func parseSurface(text string) surface {
	s, item := surface{}, ""
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		part, indented := strings.CutPrefix(line, "\t")
		if !indented {
			item = line
		}
		name, is, _ := strings.Cut(part, "\t")
		if !indented {
			name = ""
		}
		s.add(item, name, is)
	}
	return s
}
