package findings

import (
	"fmt"
	"regexp"
)

// maxAlike is how many lines that differ only in a machine's number are shown to people.
const maxAlike = 10

// machineNumber matches web-12, but not the range of ports 80-90.
var machineNumber = regexp.MustCompile(`([[:alpha:]][[:alnum:]-]*)-\d+\b`)

// Repeated are lines of a plan that say the same about different machines.
type Repeated struct{ Shown, Folded []string }

// More counts the folded lines.
func (a Repeated) More() string {
	return fmt.Sprintf("and %d more like this, %d in all", len(a.Folded), len(a.Shown)+len(a.Folded))
}

// Fold groups a plan's lines in the order of their first appearance. Only repetitions are folded, so that 180 deleted machines
// cannot push an opened port out of sight.
func Fold(lines []string) []Repeated {
	var groups []Repeated
	index := map[string]int{}
	for _, line := range lines {
		shape := machineNumber.ReplaceAllString(line, "$1-")
		i, seen := index[shape]
		if !seen {
			i, index[shape] = len(groups), len(groups)
			groups = append(groups, Repeated{})
		}
		if g := &groups[i]; len(g.Shown) < maxAlike {
			g.Shown = append(g.Shown, line)
		} else {
			g.Folded = append(g.Folded, line)
		}
	}
	return groups
}
