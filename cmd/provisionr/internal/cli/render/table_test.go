package render

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
)

func TestAge(t *testing.T) {
	for ago, want := range map[time.Duration]string{
		0: "0s", 90 * time.Second: "1m30s", 5 * time.Minute: "5m", 119 * time.Minute: "1h59m", 3 * time.Hour: "3h", 49 * time.Hour: "2d", -time.Hour: "0s",
	} {
		if got := Age(timestamppb.New(time.Now().Add(-ago - time.Millisecond))); got != want {
			t.Errorf("%s is %s, want %s", ago, got, want)
		}
	}
	if Age(nil) != "-" {
		t.Errorf("Age(nil) = %q, want a dash", Age(nil))
	}
}

// Control characters are removed, so that text from a machine cannot manipulate the user's terminal.
func TestControlCharactersAreRemoved(t *testing.T) {
	if got := Clean("a\x1b]0;owned\x07\nb\u009bc\td"); got != "a]0;owned bc d" {
		t.Errorf("Clean = %q, want one line without control characters", got)
	}
	if got := StripControls("one\r\n\x1b[2Jtwo"); got != "one\n[2Jtwo" {
		t.Errorf("StripControls = %q, want two lines without control characters", got)
	}
}

func TestTableAlignsByCharacters(t *testing.T) {
	table := Table{Header: []string{"A", "B"}}
	table.Add("größe", "x")
	table.Add(Cell{"ok", Green}, "y")
	want := "A       B\ngröße   x\nok      y"
	if got := strings.Join(table.Lines(false), "\n"); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if got := table.Lines(true)[2]; got != "\x1b[32mok\x1b[0m      y" {
		t.Errorf("coloured row = %q, want the same padding as without colours", got)
	}
}
