package console

import (
	"cmp"
	"slices"
	"strings"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type object interface{ GetMetadata() *provisionrv1.Metadata }

func nameOf(o object) string { return o.GetMetadata().GetName() }

func namesOf[T object](objects []T) []string {
	var names []string
	for _, o := range objects {
		names = append(names, nameOf(o))
	}
	return names
}

func sortedBySlot(machines []*provisionrv1.Machine) []*provisionrv1.Machine {
	return slices.SortedFunc(slices.Values(machines), compareSlots)
}

func compareSlots(a, b *provisionrv1.Machine) int {
	x, y := a.GetSpec(), b.GetSpec()
	if order := cmp.Or(strings.Compare(x.GetPool(), y.GetPool()), cmp.Compare(x.GetIndex(), y.GetIndex())); order != 0 {
		return order
	}
	return strings.Compare(nameOf(a), nameOf(b))
}
