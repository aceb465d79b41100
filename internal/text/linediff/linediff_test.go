package linediff_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/text/linediff"
)

func TestEveryDifferenceCanBeSeen(t *testing.T) {
	for name, c := range map[string]struct{ before, after, want string }{
		"none":            {"a\n", "a\n", ""},
		"trailing space":  {"a\n", "a \t\n", `@@ -1,1 +1,1 @@|-a|+a·\t`},
		"last line break": {"a\n", "a", `@@ -1,1 +1,1 @@|-a|+a|\ No newline at end of file`},
		"carriage return": {"a\n", "a\r\n", `@@ -1,1 +1,1 @@|-a|+a\r`},
		"erased line":     {"", "evil\x1b[2K\u009b1A\n", `@@ -0,0 +1,1 @@|+evil\x1b[2K\u009b1A`},
		"reordered text":  {"ä b\n", "ä\u00a0\u202eb\n", `@@ -1,1 +1,1 @@|-ä b|+ä\u00a0\u202eb`},
		"like a header":   {"", "++ b\n", `@@ -0,0 +1,1 @@|+++ b`},
	} {
		if got := strings.Join(linediff.Lines(linediff.Unified(c.before, c.after)), "|"); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}

func TestUnchangedLinesAreNotShownAsChanged(t *testing.T) {
	var numbered strings.Builder
	for i := range 5000 {
		fmt.Fprintf(&numbered, "host %d\nport old\n", i)
	}
	for name, before := range map[string]string{
		"many changes":    numbered.String(),
		"no unique lines": "old\n" + strings.Repeat("same\n", 100_000) + "old\n",
	} {
		diff := linediff.Unified(before, strings.ReplaceAll(before, "old", "new"))
		if got, want := strings.Count(diff, "\n-"), strings.Count(before, "old"); got != want {
			t.Errorf("%s: got %d removed lines, want %d", name, got, want)
		}
	}
}
