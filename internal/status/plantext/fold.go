package plantext

import (
	"regexp"
	"strings"

	"github.com/provisionr/provisionr/internal/text/fold"
)

// machineName matches web-12, but not the range of ports 80-90.
var machineName = regexp.MustCompile(`[[:alpha:]][[:alnum:]-]*-\d+\b`)

// placeholder stands for a machine's name in a line.
const placeholder = "\x00"

var plural = strings.NewReplacer(
	"machine "+placeholder+" is ", "machines "+placeholder+" are ", "with its disks", "with their disks", "but its kept", "but their kept",
	"of its disks", "of their disks", "everything on it ", "everything on them ",
)

// Fold merges lines that differ only in the name of a machine of the same pool. For example, "create big-1" to "create big-200" become
// "create big-[1-200]", at the position of the first of them. This shortens a plan without omitting anything, so that 180 deleted
// machines cannot push a newly opened port off the screen.
func Fold(lines []string) []string {
	lineCount := map[shape]int{}
	shapes := make([]map[string]shape, len(lines))
	for i, line := range lines {
		shapes[i] = shapesOf(line)
		for _, s := range shapes[i] {
			lineCount[s]++
		}
	}
	var order []shape
	names := map[shape][]string{}
	for i, line := range lines {
		// Other words can look like machine names, such as debian-12. The line's subject is the name whose shape is shared by the most
		// lines.
		best, subject := shape{text: line}, ""
		for name, s := range shapes[i] {
			moreCommon := lineCount[s] > max(1, lineCount[best])
			winsTie := lineCount[s] == lineCount[best] && name < subject
			if moreCommon || winsTie {
				best, subject = s, name
			}
		}
		if names[best] == nil {
			order = append(order, best)
		}
		names[best] = append(names[best], subject)
	}
	folded := make([]string, len(order))
	for i, s := range order {
		all := fold.Names(names[s])
		if all != names[s][0] {
			s.text = plural.Replace(s.text)
		}
		folded[i] = strings.ReplaceAll(s.text, placeholder, all)
	}
	return folded
}

// A shape identifies lines that can be merged. text is a line with one name replaced by the placeholder, and prefix is that name
// without its number.
type shape struct{ text, prefix string }

// shapesOf returns a line's shape for each name in it.
func shapesOf(line string) map[string]shape {
	shapes := map[string]shape{}
	for _, name := range machineName.FindAllString(line, maxSubjects) {
		prefix, _ := fold.Split(name)
		shapes[name] = shape{prefix: prefix, text: machineName.ReplaceAllStringFunc(line, func(word string) string {
			if word == name {
				return placeholder
			}
			return word
		})}
	}
	return shapes
}

// maxSubjects is the maximum number of names in one line that are considered for merging.
const maxSubjects = 4
