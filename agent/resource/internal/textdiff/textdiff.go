// Package textdiff formats changes to text files for operators.
//
// A diff begins with a line that names the file, is at most [Max] bytes long, and never shows content that is not world-readable.
package textdiff

import (
	"bytes"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/provisionr/provisionr/internal/text/linediff"
)

// Max is the size limit of a converge.Change, in bytes.
const Max = 4 << 10

// Contents returns the differing lines, prefixed with "-" or "+", or "" if there are none. For secret or binary content it shows only the
// sizes.
func Contents(path string, before, after []byte, secret bool) string {
	switch {
	case bytes.Equal(before, after):
		return ""
	case secret:
		return fmt.Sprintf("%s: content differs (%d bytes, wanted %d); not shown, because the file is not world-readable", path, len(before), len(after))
	case !isText(before) || !isText(after):
		return fmt.Sprintf("%s: content differs (%d bytes, wanted %d); not text", path, len(before), len(after))
	}
	lines := []string{path + ":"}
	for line := range strings.Lines(linediff.Unified(string(before), string(after))) {
		// Omit context lines. They would use up the limited space in events and proofs, and send unchanged content off the machine.
		if line[0] != ' ' && line[0] != '@' {
			lines = append(lines, strings.TrimSuffix(line, "\n"))
		}
	}
	return Bound(strings.Join(lines, "\n"))
}

// Bound cuts s at a line's end so that it has at most Max bytes, and says how many lines were left out.
func Bound(s string) string {
	if len(s) <= Max {
		return s
	}
	const room = 64
	cut := strings.LastIndexByte(s[:Max-room], '\n')
	if cut < 0 {
		for cut = Max - room; !utf8.RuneStart(s[cut]); cut-- {
		}
	}
	return fmt.Sprintf("%s\n… %d more lines", s[:cut], strings.Count(s[cut:], "\n"))
}

// Join joins diffs of several things, leaving out the empty ones, within the bound.
func Join(diffs ...string) string {
	var parts []string
	for _, d := range diffs {
		if d != "" {
			parts = append(parts, d)
		}
	}
	return Bound(strings.Join(parts, "\n"))
}

func isText(b []byte) bool { return utf8.Valid(b) && bytes.IndexByte(b, 0) < 0 }
