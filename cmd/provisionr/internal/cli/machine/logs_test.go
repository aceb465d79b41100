package machine

import (
	"strings"
	"testing"
	"time"
)

// With --grep or a time range, journalctl must read all entries instead of the last 100, unless --lines or --follow limits it. The keys
// are the expected ends of its command line.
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

func TestLogsCannotBeFollowedUntilATime(t *testing.T) {
	if (logFlags{follow: true, until: time.Unix(9, 0)}).check(nil) == nil {
		t.Error("--follow with --until was accepted, want an error")
	}
}

// A machine's log must not be able to control the user's terminal. The input has an invalid byte, a clear-screen sequence and a bell,
// and is written byte by byte so that the valid "ü" is split across writes.
func TestLogsDoNotControlTheTerminal(t *testing.T) {
	var got strings.Builder
	w := &plainWriter{to: &got}
	for _, b := range []byte("gr\xfcn\r\n\x1b[2Jgrün\a") {
		w.Write([]byte{b})
	}
	if w.flush(); got.String() != "gr\uFFFDn\ngrün\n" {
		t.Errorf("got %q, want valid UTF-8 without control sequences", got.String())
	}
}
