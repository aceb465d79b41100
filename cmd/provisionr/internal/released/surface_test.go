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

// breakingChanges lists everything in s that is missing or different in today. It ignores additions.
func (s surface) breakingChanges(today surface) []string {
	var out []string
	for _, item := range slices.Sorted(maps.Keys(s)) {
		if today[item] == nil {
			out = append(out, item+" is gone")
			continue
		}
		for _, part := range slices.Sorted(maps.Keys(s[item])) {
			was := s[item][part]
			switch is, there := today[item][part]; {
			case !there:
				out = append(out, fmt.Sprintf("%s: %s is gone (it was %q)", item, part, was))
			case is != was:
				out = append(out, fmt.Sprintf("%s: %s was %q, and is %q", item, part, was, is))
			}
		}
	}
	return out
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
