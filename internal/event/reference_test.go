package event

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the reference of events")

var audienceNotes = map[audience]string{
	admins:                " Only admins see it.",
	viewersWithoutMessage: " Only admins see its message.",
	viewersOfObject:       " Only admins see it for a user or a token.",
}

func TestReference(t *testing.T) {
	const path = "../../docs/reference/events.md"
	page, err := os.ReadFile("testdata/introduction.txt")
	if err != nil {
		t.Fatal(err)
	}
	section := ""
	for _, k := range slices.SortedFunc(maps.Values(table), func(a, b Kind) int { return a.position - b.position }) {
		if k.section != section {
			section = k.section
			page = fmt.Appendf(page, "\n## %s\n\n| Reason | Type | About | Meaning | What to do |\n|---|---|---|---|---|\n", section)
		}
		page = fmt.Appendf(page, "| `%s` | %s | %s | %s | %s |\n", k.reason, k.severity, k.about, k.meaning+audienceNotes[k.audience], k.advice)
	}
	if *update {
		if err := os.WriteFile(path, page, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, page) {
		t.Errorf("%s is not current: run make generate (%v)", path, err)
	}
}
