// Package dpkg reads dpkg's database without starting a program.
package dpkg

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"maps"
	"slices"
	"strings"
)

const (
	// StatusPath is the file that [Parse] understands (dpkg(1), deb-control(5)).
	StatusPath = "/var/lib/dpkg/status"
	maxLine    = 16 << 20
)

// Package is a package whose files are on the machine.
type Package struct {
	Version, Architecture string
	// Depends names what it depends or pre-depends on, with all alternatives. Provides names its virtual packages.
	Depends, Provides []string
	// Source is the package that it was built from.
	Source string
	// Base means that its priority makes it part of every installation.
	Base bool
}

// Packages holds packages by name. Of a package that is installed for two architectures, it has the first.
type Packages map[string]Package

// Parse reads a status file.
func Parse(r io.Reader) (Packages, error) {
	all := make(Packages)
	var e struct{ name, status, version, architecture, depends, preDepends, provides, source, priority string }
	fields := map[string]*string{
		"Package": &e.name, "Status": &e.status, "Version": &e.version, "Architecture": &e.architecture,
		"Depends": &e.depends, "Pre-Depends": &e.preDepends, "Provides": &e.provides, "Source": &e.source, "Priority": &e.priority,
	}
	endEntry := func() {
		removed := strings.HasSuffix(e.status, " not-installed") || strings.HasSuffix(e.status, " config-files")
		if _, second := all[e.name]; e.name != "" && !removed && !second {
			source, _, _ := strings.Cut(e.source, " ") // A version may follow.
			all[e.name] = Package{
				Version: e.version, Architecture: e.architecture, Depends: namesIn(e.preDepends + "," + e.depends), Provides: namesIn(e.provides),
				Source: cmp.Or(source, e.name), Base: e.priority == "required" || e.priority == "important",
			}
		}
		for _, field := range fields {
			*field = ""
		}
	}
	lines := bufio.NewScanner(r)
	lines.Buffer(make([]byte, 16<<10), maxLine)
	for lines.Scan() {
		if len(lines.Bytes()) == 0 {
			endEntry()
		}
		key, value, _ := bytes.Cut(lines.Bytes(), []byte(":"))
		if field := fields[string(key)]; field != nil {
			*field = string(bytes.TrimSpace(value))
		}
	}
	endEntry()
	return all, lines.Err()
}

// namesIn returns the package names in a field such as "libc6 (>= 2.34), perl:any | python3".
func namesIn(field string) (names []string) {
	for relation := range strings.FieldsFuncSeq(field, func(r rune) bool { return r == ',' || r == '|' }) {
		if words := strings.FieldsFunc(relation, func(r rune) bool { return r == ' ' || r == ':' || r == '(' }); len(words) > 0 {
			names = append(names, words[0])
		}
	}
	return names
}

// Closure returns the sorted names of the given packages and their transitive dependencies, as far as they are installed. It follows
// every installed alternative, and every installed provider of a virtual package.
func (all Packages) Closure(names ...string) []string {
	providers := make(map[string][]string)
	for name, p := range all {
		for _, virtual := range p.Provides {
			providers[virtual] = append(providers[virtual], name)
		}
	}
	found := make(map[string]bool)
	for queue := slices.Clone(names); len(queue) > 0; queue = queue[1:] {
		switch p, installed := all[queue[0]]; {
		case !installed:
			queue = append(queue, providers[queue[0]]...)
		case !found[queue[0]]:
			found[queue[0]] = true
			queue = append(queue, p.Depends...)
		}
	}
	return slices.Sorted(maps.Keys(found))
}
