package pkg

import (
	"bufio"
	"bytes"
	"cmp"
	"io"
	"runtime"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/internal/conffile"
)

// maxStanza bounds one stanza. The largest in Debian, with thousands of Provides, are far smaller.
const maxStanza = 16 << 20

// stanza is one package's entry in an archive's list or in dpkg's status file (deb822(5)).
type stanza []byte

// field returns a field's value, including continuation lines, or "" if the stanza lacks it.
func (s stanza) field(name string) string {
	key := []byte(name + ":")
	for at := 0; ; {
		i := bytes.Index(s[at:], key)
		if i < 0 {
			return ""
		}
		startsLine := at+i == 0 || s[at+i-1] == '\n'
		if at += i + len(key); !startsLine {
			continue
		}
		end := lineEnd(s, at)
		for end < len(s) && (s[end] == ' ' || s[end] == '\t') {
			end = lineEnd(s, end)
		}
		return string(bytes.TrimSpace(s[at:end]))
	}
}

// lineEnd returns the offset after the line that contains at. Debian's main list has a million lines, and bytes.Lines allocates in a
// build without inlining.
func lineEnd(data []byte, at int) int {
	if i := bytes.IndexByte(data[at:], '\n'); i >= 0 {
		return at + i + 1
	}
	return len(data)
}

func (s stanza) name() string    { return s.field("Package") }
func (s stanza) version() string { return s.field("Version") }

// status returns the first and last of the three words in the Status field, such as "hold" and "installed" (dpkg(1)).
func (s stanza) status() (selection, state string) {
	selection, rest, _ := strings.Cut(s.field("Status"), " ")
	_, state, _ = strings.Cut(rest, " ")
	return selection, state
}

// scanStanzas calls f for each stanza that names a package. The stanza is valid only during the call.
func scanStanzas(r io.Reader, f func(name string, s stanza)) error {
	scanner := bufio.NewScanner(r)
	scanner.Buffer(make([]byte, 16<<10), maxStanza)
	scanner.Split(splitStanza)
	for scanner.Scan() {
		s := stanza(scanner.Bytes())
		if name := s.name(); name != "" && !strings.Contains(name, "\n") {
			f(name, s)
		}
	}
	return scanner.Err()
}

// splitStanza is a bufio.SplitFunc that splits after each empty line.
func splitStanza(data []byte, atEOF bool) (int, []byte, error) {
	for end := 0; end < len(data); {
		line := data[end:lineEnd(data, end)]
		if end += len(line); string(line) == "\n" || string(line) == "\r\n" || atEOF && end == len(data) {
			return end, data[:end], nil
		}
	}
	return 0, nil, nil
}

// scanFile is scanStanzas on a file.
func scanFile(h *host.Host, path string, f func(name string, s stanza)) error {
	file, err := conffile.Open(h, path)
	if err != nil {
		return err
	}
	defer file.Close()
	return scanStanzas(file, f)
}

// scanList calls f for each version of the named packages that an archive's list offers for this architecture.
func (a *apt) scanList(list string, names []string, f func(name string, s stanza)) error {
	return scanFile(a.host, listsDir+"/"+list, func(name string, s stanza) {
		if slices.Contains(names, name) && slices.Contains([]string{"all", debianArch()}, s.field("Architecture")) {
			f(name, slices.Clone(s))
		}
	})
}

// debianArch is Debian's name for the agent's architecture.
func debianArch() string {
	return cmp.Or(map[string]string{"386": "i386", "arm": "armhf", "ppc64le": "ppc64el"}[runtime.GOARCH], runtime.GOARCH)
}
