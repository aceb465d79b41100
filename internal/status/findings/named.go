package findings

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// OnePerSlot keeps, of the machines that share a slot, the one that has its name. A machine's record does not say that, so find is asked
// for each such slot. If none of them has the name, the first stands for the slot.
func OnePerSlot(machines []*provisionrv1.Machine, find func(slot string) (*provisionrv1.Machine, error)) ([]*provisionrv1.Machine, error) {
	kept := map[string]*provisionrv1.Machine{}
	for _, m := range machines {
		if kept[Name(m)] == nil {
			kept[Name(m)] = m
			continue
		}
		named, err := find(Name(m))
		if err != nil && !errs.Is(err, errs.NotFound) {
			return nil, err
		}
		if named.GetMetadata().GetName() == m.GetMetadata().GetName() {
			kept[Name(m)] = m
		}
	}
	return slices.DeleteFunc(slices.Clone(machines), func(m *provisionrv1.Machine) bool { return kept[Name(m)] != m }), nil
}
