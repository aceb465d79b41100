package plantext

import (
	"regexp"
	"strings"

	"github.com/provisionr/provisionr/internal/text/fold"
)

// machineName matches web-12, but not the range of ports 80-90.
var machineName = regexp.MustCompile(`[[:alpha:]][[:alnum:]-]*-\d+\b`)

// gap stands for a machine's name in a line.
const gap = "\x00"

var plural = strings.NewReplacer(
	"machine "+gap+" is ", "machines "+gap+" are ", "with its disks", "with their disks", "but its kept", "but their kept",
	"of its disks", "of their disks", "everything on it ", "everything on them ",
)

// Fold merges the lines that say the same about different machines of a pool, as in "create big-[1-200]", where the first of them
// stood. Nothing is left out, so 180 deleted machines cannot push an opened port out of sight.
func Fold(lines []string) []string {
	alike := map[shape]int{}
	shapes := make([]map[string]shape, len(lines))
	for i, line := range lines {
		shapes[i] = shapesOf(line)
		for _, s := range shapes[i] {
			alike[s]++
		}
	}
	var order []shape
	names := map[shape][]string{}
	for i, line := range lines {
		// Other words look like machines too, such as debian-12. The subject is the one in which most lines differ.
		best, subject := shape{text: line}, ""
		for name, s := range shapes[i] {
			if alike[s] > max(1, alike[best]) || alike[s] == alike[best] && name < subject {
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
		folded[i] = strings.ReplaceAll(s.text, gap, all)
	}
	return folded
}

// A shape is a line with gaps in place of one name, and that name without its number.
type shape struct{ text, prefix string }

// shapesOf returns a line's shape for each name in it.
func shapesOf(line string) map[string]shape {
	shapes := map[string]shape{}
	for _, name := range machineName.FindAllString(line, maxSubjects) {
		prefix, _ := fold.Split(name)
		shapes[name] = shape{prefix: prefix, text: machineName.ReplaceAllStringFunc(line, func(word string) string {
			if word == name {
				return gap
			}
			return word
		})}
	}
	return shapes
}

// maxSubjects bounds the names of a line that may be its subject.
const maxSubjects = 4
