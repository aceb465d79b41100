package findings

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// OnePerSlot filters machines down to one for each slot (a stable name in a pool, such as db-1). During a replacement, several machines
// share a slot, and the result has the machine that the slot's name currently refers to. A machine's record does not say which machine
// that is, so find is called to look the name up. If the name refers to none of them, the slot's first machine is used.
func OnePerSlot(machines []*provisionrv1.Machine, find func(slot string) (*provisionrv1.Machine, error)) ([]*provisionrv1.Machine, error) {
	chosen := map[string]*provisionrv1.Machine{}
	for _, m := range machines {
		if chosen[Name(m)] == nil {
			chosen[Name(m)] = m
			continue
		}
		named, err := find(Name(m))
		if err != nil && !errs.Is(err, errs.NotFound) {
			return nil, err
		}
		if named.GetMetadata().GetName() == m.GetMetadata().GetName() {
			chosen[Name(m)] = m
		}
	}
	return slices.DeleteFunc(slices.Clone(machines), func(m *provisionrv1.Machine) bool { return chosen[Name(m)] != m }), nil
}
