// Package fold keeps output about many machines short. It abbreviates names in the notation of pdsh and ClusterShell, such as
// big-[1-200], and groups machines that have the same message. It does no I/O.
package fold

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Split splits web-12 into "web-" and 12. A name that does not end in a number is its own prefix, with the number -1.
func Split(name string) (prefix string, number int) {
	i := strings.LastIndexByte(name, '-') + 1
	number, err := strconv.Atoi(name[i:])
	if err != nil || strconv.Itoa(number) != name[i:] {
		return name, -1
	}
	return name[:i], number
}

// Compare orders web-2 before web-10.
func Compare(a, b string) int {
	prefixA, numberA := Split(a)
	prefixB, numberB := Split(b)
	return cmp.Or(strings.Compare(prefixA, prefixB), cmp.Compare(numberA, numberB))
}

// Names abbreviates names in any order, as in "db-1,web-[1-3,7]". A repeated name counts once.
func Names(names []string) string { return Brief(names, len(names)) }

// Brief is like [Names], but lists at most the given number of ranges and counts the remaining names, as in "web-[1-3,7] and 40 more".
func Brief(names []string, ranges int) string {
	names = slices.Compact(slices.SortedFunc(slices.Values(names), Compare))
	var pools []string
	for len(names) > 0 && ranges > 0 {
		prefix, _ := Split(names[0])
		var numbers []string
		n := 0
		for ; n < len(names) && ranges > 0; ranges-- {
			other, first := Split(names[n])
			if other != prefix {
				break
			}
			length := countConsecutive(names[n:])
			text := strconv.Itoa(first)
			if length > 1 {
				text += "-" + strconv.Itoa(first+length-1)
			}
			numbers = append(numbers, text)
			n += length
		}
		if n == 1 {
			pools = append(pools, names[0])
		} else {
			pools = append(pools, prefix+"["+strings.Join(numbers, ",")+"]")
		}
		names = names[n:]
	}
	if len(names) > 0 {
		return fmt.Sprintf("%s and %d more", strings.Join(pools, ","), len(names))
	}
	return strings.Join(pools, ",")
}

// countConsecutive returns how many names at the start of a sorted list have the same prefix and consecutive numbers.
func countConsecutive(names []string) int {
	prefix, first := Split(names[0])
	for n, name := range names {
		if other, number := Split(name); other != prefix || number != first+n {
			return n
		}
	}
	return len(names)
}

// A Group contains the items that share a key, sorted by name.
type Group[T any] struct {
	Names []string
	Items []T
}

// By groups the items whose keys are equal. The largest group comes first, so that the exceptions are printed last and stay on the
// screen.
func By[T any, K comparable](items []T, name func(T) string, key func(T) K) []Group[T] {
	var groups []Group[T]
	indexByKey := map[K]int{}
	for _, item := range slices.SortedStableFunc(slices.Values(items), func(a, b T) int { return Compare(name(a), name(b)) }) {
		k := key(item)
		i, seen := indexByKey[k]
		if !seen {
			i, indexByKey[k] = len(groups), len(groups)
			groups = append(groups, Group[T]{})
		}
		groups[i].Names = append(groups[i].Names, name(item))
		groups[i].Items = append(groups[i].Items, item)
	}
	slices.SortStableFunc(groups, func(a, b Group[T]) int { return len(b.Items) - len(a.Items) })
	return groups
}
