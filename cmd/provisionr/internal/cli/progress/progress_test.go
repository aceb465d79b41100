package progress

import (
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
)

// terminal is a minimal terminal emulator. It wraps and erases lines, ignores colours, and records the resulting rows.
type terminal struct {
	width, height int
	rows          []string
}

var (
	erase = regexp.MustCompile(`^\x1b\[(\d+)A\r\x1b\[K\x1b\[C\x1b\[J\r`)
	modes = regexp.MustCompile(`\x1b\[\??\d*[mhl]`)
)

func (t *terminal) Write(p []byte) (int, error) {
	text := string(p)
	if match := erase.FindStringSubmatch(text); match != nil {
		n, _ := strconv.Atoi(match[1])
		t.rows, text = t.rows[:len(t.rows)-min(n, t.height-1)], text[len(match[0]):]
	}
	for line := range strings.Lines(modes.ReplaceAllString(text, "")) {
		t.add(strings.TrimSuffix(line, "\n"))
	}
	return len(p), nil
}

func (t *terminal) add(line string) {
	runes := []rune(line)
	for ; len(runes) > t.width; runes = runes[t.width:] {
		t.rows = append(t.rows, string(runes[:t.width]))
	}
	t.rows = append(t.rows, string(runes))
}

func (t *terminal) resize(width int) {
	rows := t.rows
	t.width, t.rows = width, nil
	for _, row := range rows {
		t.add(row)
	}
}

func (t *terminal) meter() *Meter {
	return start(t, &screen{size: func() (int, int, bool) { return t.width, t.height, true }})
}

// After many redraws with overlong lines, closing the meter must erase the whole status, even on a tiny terminal. Only the failures
// remain, once for each machine.
func TestOnlyFailuresStayOnATerminal(t *testing.T) {
	long := render.Red.Paint(strings.Repeat("long ", 40), true)
	for _, term := range []*terminal{{width: 100, height: 12}, {width: 20, height: 3}} {
		m := term.meter()
		for i := range 30 {
			m.Show(Status{Summary: long, Details: strings.Split(strings.Repeat(long+"\n", i%20), "\n"), Done: i, Total: 30})
			m.Fail(Failure{ID: "a", Machine: "web-1", Text: "broken"})
		}
		m.Fail(Failure{ID: "b", Machine: "web-2", Text: "broken"})
		m.Close()
		if diff := cmp.Diff([]string{"web-1: broken", "also web-2: broken"}, term.rows); diff != "" {
			t.Errorf("%d columns: %s", term.width, diff)
		}
	}
}

// Narrowing the terminal wraps the status line onto three rows. The meter must erase all three, but not the permanent line above them.
func TestANarrowedTerminalIsErasedWhole(t *testing.T) {
	term := &terminal{width: 100, height: 40}
	m := term.meter()
	m.Print("kept")
	m.Show(Status{Summary: strings.Repeat("x", 90)})
	m.mu.Lock()
	term.resize(30)
	m.mu.Unlock()
	m.Close()
	if diff := cmp.Diff([]string{"kept"}, term.rows); diff != "" {
		t.Error(diff)
	}
}

// An estimate of the remaining time is shown only after enough steady and recent progress.
func TestTimeLeftIsHonest(t *testing.T) {
	for name, c := range map[string]struct {
		// steps are the seconds at which one more of 100 machines is done.
		steps []int
		now   int
		want  string
	}{
		"steady":            {steps: []int{10, 20, 30, 40}, now: 45, want: "about 16m left"}, // 96 machines at 10 s each.
		"after a long boot": {steps: []int{300, 301, 302, 304, 306, 308, 310, 312}, now: 312, want: "about 4m left"},
		"too few steps":     {steps: []int{10, 20}, now: 20, want: ""},
		"a burst":           {steps: []int{60, 61, 62, 63}, now: 63, want: ""}, // Too short to measure a pace.
		"slowing down":      {steps: []int{10, 20, 30, 90}, now: 90, want: ""},
		"stalled":           {steps: []int{10, 20, 30, 40}, now: 61, want: ""}, // No progress for twice the usual gap.
	} {
		at := func(second int) time.Time { return time.Unix(int64(second), 0) }
		var p Pace
		p.Observe(at(0), 100)
		for i, second := range c.steps {
			p.Observe(at(second), 99-i)
		}
		if got := p.Estimate().text(at(c.now)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}
