package render

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// SortedMachines sorts machines by pool, slot number and creation.
func SortedMachines(machines []*provisionrv1.Machine) []*provisionrv1.Machine {
	slices.SortStableFunc(machines, func(a, b *provisionrv1.Machine) int {
		return cmp.Or(cmp.Compare(a.GetSpec().GetPool(), b.GetSpec().GetPool()), cmp.Compare(a.GetSpec().GetIndex(), b.GetSpec().GetIndex()),
			a.GetMetadata().GetCreated().AsTime().Compare(b.GetMetadata().GetCreated().AsTime()))
	})
	return machines
}

// SplitSlot splits web-12 into "web-" and 12.
func SplitSlot(name string) (prefix string, number int) {
	i := strings.LastIndexByte(name, '-') + 1
	number, err := strconv.Atoi(name[i:])
	if err != nil {
		return name, 0
	}
	return name[:i], number
}

// CompareSlots orders web-2 before web-10.
func CompareSlots(a, b string) int {
	poolA, numberA := SplitSlot(a)
	poolB, numberB := SplitSlot(b)
	return cmp.Or(strings.Compare(poolA, poolB), numberA-numberB)
}

// FoldSlots abbreviates sorted names in the notation of pdsh and ClusterShell, as in "db-1,web-[1-3,7]".
func FoldSlots(names []string) string {
	var pools []string
	for len(names) > 0 {
		prefix, first := SplitSlot(names[0])
		ranges, last, n := []string{Decimal(first)}, first, 1
		for ; n < len(names); n++ {
			other, number := SplitSlot(names[n])
			if other != prefix {
				break
			}
			if number == last+1 {
				ranges[len(ranges)-1] = Decimal(first) + "-" + Decimal(number)
			} else {
				first, ranges = number, append(ranges, Decimal(number))
			}
			last = number
		}
		if n == 1 {
			pools = append(pools, names[0])
		} else {
			pools = append(pools, prefix+"["+strings.Join(ranges, ",")+"]")
		}
		names = names[n:]
	}
	return strings.Join(pools, ",")
}
