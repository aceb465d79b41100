package render

import (
	"cmp"
	"slices"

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
