package progress

import (
	"slices"
	"strings"

	"github.com/provisionr/provisionr/cmd/provisionr/internal/cli/render"
)

// A line of wide characters is longer than it counts. Without wrapping (DECAWM) it still takes one row.
const (
	wrapOff = "\x1b[?7l"
	wrapOn  = "\x1b[?7h"
)

// screen is the last lines of a terminal. It stays within the height, because lines that have scrolled off cannot be erased.
type screen struct {
	size  func() (width, height int, ok bool)
	drawn []string
}

// redraw returns what erases the last frame, prints kept, and draws the next frame. It returns "" if nothing would change.
func (s *screen) redraw(kept string, frame func(width, height int) []string) string {
	width, height, _ := s.size()
	// The cursor needs a row, and some terminals wrap as soon as the last column is written.
	columns, rows := max(width-1, 1), max(height-1, 1)
	lines := frame(columns, rows)
	lines = lines[max(0, len(lines)-rows):]
	for i := range lines {
		lines[i] = render.Clip(lines[i], columns)
	}
	if kept == "" && slices.Equal(lines, s.drawn) {
		return ""
	}
	taken := 0
	for _, line := range s.drawn {
		taken += 1 + max(render.Width(line)-1, 0)/(columns+1) // A terminal that was narrowed has wrapped it.
	}
	s.drawn = lines
	if len(lines) == 0 {
		return render.EraseLines(taken) + kept
	}
	return render.EraseLines(taken) + kept + wrapOff + strings.Join(lines, "\n") + wrapOn + "\n"
}
