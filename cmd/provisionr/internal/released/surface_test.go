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

func (s surface) add(thing, part, description string) {
	if s[thing] == nil {
		s[thing] = map[string]string{}
	}
	if part != "" {
		s[thing][part] = description
	}
}

// breakingChanges lists everything in s that is missing or different in today. It ignores additions.
func (s surface) breakingChanges(today surface) []string {
	var out []string
	for _, thing := range slices.Sorted(maps.Keys(s)) {
		if today[thing] == nil {
			out = append(out, thing+" is gone")
			continue
		}
		for _, part := range slices.Sorted(maps.Keys(s[thing])) {
			was := s[thing][part]
			switch is, there := today[thing][part]; {
			case !there:
				out = append(out, fmt.Sprintf("%s: %s is gone (it was %q)", thing, part, was))
			case is != was:
				out = append(out, fmt.Sprintf("%s: %s was %q, and is %q", thing, part, was, is))
			}
		}
	}
	return out
}

// String returns one line for each item, followed by an indented line for each of its parts.
func (s surface) String() string {
	var b strings.Builder
	for _, thing := range slices.Sorted(maps.Keys(s)) {
		fmt.Fprintln(&b, thing)
		for _, part := range slices.Sorted(maps.Keys(s[thing])) {
			fmt.Fprintln(&b, strings.TrimRight("\t"+part+"\t"+s[thing][part], "\t"))
		}
	}
	return b.String()
}

// parseSurface reads what String wrote.
func parseSurface(text string) surface {
	s, thing := surface{}, ""
	for line := range strings.Lines(text) {
		line = strings.TrimSuffix(line, "\n")
		part, indented := strings.CutPrefix(line, "\t")
		if !indented {
			thing = line
		}
		name, is, _ := strings.Cut(part, "\t")
		if !indented {
			name = ""
		}
		s.add(thing, name, is)
	}
	return s
}
