package machine

import (
	"strings"
	"testing"
)

func TestLogsSearchTheWholeJournalUnlessLimited(t *testing.T) {
	for want, f := range map[string]logFlags{
		"--unit=provisionr-agent --lines=100": {},
		"iso --grep=a --lines=all":            {all: true, grep: "a"},
		"--grep=a --lines=5":                  {grep: "a", lines: 5},
		"--grep=a --follow --lines=100":       {grep: "a", follow: true},
	} {
		if got := strings.Join(f.command(nil), " "); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}
