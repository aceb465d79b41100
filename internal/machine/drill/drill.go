package drill

import "strings"

const (
	// ResticRule names the egress rule of a drill's machine that only processes of ResticGroup may use.
	ResticRule = "restic"
	// ResticGroup is the group ID under which restic runs there. Neither distributions nor systemd assign it
	// (https://systemd.io/UIDS-GIDS), and containers still map it.
	ResticGroup = 65530
)

const (
	heading        = "the drill has passed\n"
	shownPrefix    = "  shown: "
	notShownPrefix = "  not shown: "
)

// Result is what a successful drill has shown, and what it has not. Each entry is one line.
type Result struct{ Shown, NotShown []string }

// String returns the result as people and [Parse] read it.
func (r Result) String() string {
	var b strings.Builder
	b.WriteString(heading)
	for _, line := range r.Shown {
		b.WriteString(shownPrefix + line + "\n")
	}
	for _, line := range r.NotShown {
		b.WriteString(notShownPrefix + line + "\n")
	}
	return b.String()
}

// Parse returns the last result in a drill's output. It is empty if there is none.
func Parse(output string) (r Result) {
	start := strings.LastIndex(output, heading)
	if start < 0 {
		return r
	}
	for line := range strings.SplitSeq(output[start:], "\n") {
		if entry, ok := strings.CutPrefix(line, shownPrefix); ok {
			r.Shown = append(r.Shown, entry)
		} else if entry, ok := strings.CutPrefix(line, notShownPrefix); ok {
			r.NotShown = append(r.NotShown, entry)
		}
	}
	return r
}
