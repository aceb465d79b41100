package drill

import "strings"

const (
	// ResticRule is the name of an egress firewall rule on the temporary machine of a drill, which is a test restore of a backup. Only
	// processes of ResticGroup may use the rule.
	ResticRule = "restic"
	// ResticGroup is the group ID under which restic runs on that machine. Neither distributions nor systemd assign this ID
	// (https://systemd.io/UIDS-GIDS), and it is within the range that containers map.
	ResticGroup = 65530
)

const (
	heading        = "the drill has passed\n"
	shownPrefix    = "  shown: "
	notShownPrefix = "  not shown: "
)

// Result lists what a successful drill has verified about a backup (Shown), and what it has not verified (NotShown). Each entry is one
// line.
type Result struct{ Shown, NotShown []string }

// String formats the result as human-readable text, which [Parse] can read back.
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
