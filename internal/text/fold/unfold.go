package fold

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

// MaxUnfolded is the maximum number of names that ranges may expand to.
const MaxUnfolded = 10_000

var (
	firstItem = regexp.MustCompile(`^([^,\[\]]+)(?:\[([^\[\]]+)\])?(,|$)`)
	numbers   = regexp.MustCompile(`^(\d{1,9})(?:-(\d{1,9}))?$`)
)

// Unfold expands a comma-separated list of names and ranges, as [Names] writes it: "db-1,web-[1-2]" gives db-1, web-1 and web-2.
func Unfold(text string) ([]string, error) {
	var names []string
	for more := true; more; {
		item := firstItem.FindStringSubmatch(text)
		if item == nil {
			return nil, fmt.Errorf("a name is empty, or a bracket is misplaced")
		}
		text, more = text[len(item[0]):], item[3] == ","
		if item[2] == "" {
			names = append(names, item[1])
			continue
		}
		for span := range strings.SplitSeq(item[2], ",") {
			first, last, ok := parseRange(span)
			if !ok {
				return nil, fmt.Errorf("%q is neither a number nor a rising range", span)
			}
			if len(names)+last-first >= MaxUnfolded {
				return nil, fmt.Errorf("it stands for more than %d names", MaxUnfolded)
			}
			for n := first; n <= last; n++ {
				names = append(names, item[1]+strconv.Itoa(n))
			}
		}
	}
	return names, nil
}

func parseRange(span string) (first, last int, ok bool) {
	found := numbers.FindStringSubmatch(span)
	if found == nil {
		return 0, 0, false
	}
	first, _ = strconv.Atoi(found[1]) // Nine digits cannot overflow an int.
	if last = first; found[2] != "" {
		last, _ = strconv.Atoi(found[2])
	}
	return first, last, first <= last
}
