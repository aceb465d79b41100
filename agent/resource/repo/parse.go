package repo

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// aptSource is an entry of sources.list(5).
type aptSource struct {
	// path is the file.
	path                     string
	uris, suites, components []string
	// signedBy is the raw deb822 value of Signed-By, including line breaks. Empty means any trusted key.
	signedBy string
	// partial means that the entry covers only source packages, or only some architectures or indexes.
	partial bool
}

// has reports whether an archive's suite is read. apt compares URIs literally, ignoring a trailing slash.
func (s *aptSource) has(uri, suite string) bool {
	return slices.Contains(s.suites, suite) && slices.ContainsFunc(s.uris, func(u string) bool {
		return strings.TrimRight(u, "/") == strings.TrimRight(uri, "/")
	})
}

// foreignSources returns the sources that are not ours.
func (r *sources) foreignSources() ([]aptSource, error) {
	paths, err := (&mirrors{host: r.host, layout: r.layout}).files()
	if err != nil {
		return nil, err
	}
	var all []aptSource
	for _, path := range paths {
		if !strings.HasPrefix(path, "/etc/apt/sources.list") {
			continue // a list of mirrors
		}
		content, err := conffile.ReadOptional(r.host, path, maxFile)
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(string(content), header) {
			all = append(all, parseSources(path, string(content))...)
		}
	}
	return all, nil
}

// parseSources reads both formats of sources. Invalid entries are left for apt to report.
func parseSources(path, text string) []aptSource {
	var all []aptSource
	if strings.HasSuffix(path, ".sources") {
		for _, fields := range parseStanzas(text) {
			if slices.Contains([]string{"no", "false", "without", "off", "disable"}, strings.ToLower(strings.TrimSpace(fields["enabled"]))) {
				continue
			}
			_, archs := fields["architectures"]
			_, targets := fields["targets"]
			all = append(all, aptSource{
				path, strings.Fields(fields["uris"]), strings.Fields(fields["suites"]), strings.Fields(fields["components"]),
				strings.TrimRight(fields["signed-by"], " \t\n"), archs || targets || !slices.Contains(strings.Fields(fields["types"]), "deb"),
			})
		}
		return all
	}
	for line := range strings.Lines(text) {
		line, _, _ = strings.Cut(line, "#")
		kind, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		if kind != "deb" && kind != "deb-src" {
			continue
		}
		s := aptSource{path: path, partial: kind != "deb"}
		if options, after, ok := strings.Cut(strings.TrimSpace(rest), "]"); ok && strings.HasPrefix(options, "[") {
			rest = after
			for option := range strings.FieldsSeq(options[1:]) {
				switch key, value, _ := strings.Cut(option, "="); strings.TrimRight(strings.ToLower(key), "+-") {
				case "signed-by":
					s.signedBy = " " + value
				case "arch", "target":
					s.partial = true
				}
			}
		}
		if f := strings.Fields(rest); len(f) >= 2 {
			s.uris, s.suites, s.components = f[:1], f[1:2], f[2:]
			all = append(all, s)
		}
	}
	return all
}

// parseStanzas returns each deb822(5) stanza's fields by lower-case name. Values keep leading space and line breaks.
func parseStanzas(text string) []map[string]string {
	var all []map[string]string
	var now map[string]string
	last := ""
	for line := range strings.Lines(text) {
		switch {
		case strings.HasPrefix(line, "#"):
		case strings.TrimSpace(line) == "":
			now = nil
		case line[0] == ' ' || line[0] == '\t':
			if now != nil {
				now[last] += line
			}
		default:
			if now == nil {
				now = make(map[string]string)
				all = append(all, now)
			}
			key, value, _ := strings.Cut(line, ":")
			last = strings.ToLower(key)
			now[last] = value
		}
	}
	return all
}
