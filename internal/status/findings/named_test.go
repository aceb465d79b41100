package findings

import (
	"slices"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Three machines share the slot db-1. Whichever of them the lookup of that name returns must be the one in the result.
func TestOnePerSlotKeepsTheMachineWithTheName(t *testing.T) {
	machine := func(id, slot string) *provisionrv1.Machine {
		return &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}, Spec: &provisionrv1.MachineSpec{Slot: slot}}
	}
	all := []*provisionrv1.Machine{machine("m-a", "db-1"), machine("m-b", "db-1"), machine("m-c", "db-1"), machine("m-d", "db-2")}
	for _, named := range all[:3] {
		got, err := OnePerSlot(all, func(string) (*provisionrv1.Machine, error) { return named, nil })
		if want := []*provisionrv1.Machine{named, all[3]}; err != nil || !slices.Equal(got, want) {
			t.Errorf("got %v and %v, want %v", got, err, want)
		}
	}
}
