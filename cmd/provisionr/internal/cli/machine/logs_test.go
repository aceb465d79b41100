package machine

import (
	"strings"
	"testing"
	"time"
)

func TestLogsSearchTheWholeJournalUnlessLimited(t *testing.T) {
	for want, f := range map[string]logFlags{
		"--unit=provisionr-agent --lines=100": {},
		"iso --grep=a --lines=all":            {all: true, grep: "a"},
		"--until=@9.000000 --lines=all":       {until: time.Unix(9, 0)},
		"--grep=a --lines=5":                  {grep: "a", lines: 5},
		"--grep=a --follow --lines=100":       {grep: "a", follow: true},
	} {
		if got := strings.Join(f.command(nil), " "); !strings.HasSuffix(got, want) {
			t.Errorf("got %q, want it to end with %q", got, want)
		}
	}
}
