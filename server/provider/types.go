package provider

import (
	"cmp"
	"fmt"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// offeredTypes is how many types a wish gets that names none.
const offeredTypes = 3

// MachineType is an entry of a cloud's catalogue.
type MachineType struct {
	Name            string
	CPUs, MemoryMiB uint32
	// Architecture is a GOARCH value.
	Architecture string
	// Cost orders types. It is the price if the API has one.
	Cost float64
	// Special types, such as those with accelerators or deprecated ones, are used only if a pool names them.
	Special bool
	// Unfit says why the type does not suit the wish, for reasons other than its size and architecture.
	Unfit string
	// ID is what a launch names, and a pool may. Default: the name.
	ID string
	// Rank orders types before their cost does, element by element.
	Rank []float64
}

// Typed is a MachineType, or a struct that embeds one.
type Typed interface{ machineType() MachineType }

func (t MachineType) machineType() MachineType { return t }

func (t MachineType) compare(o MachineType) int {
	return cmp.Or(slices.Compare(t.Rank, o.Rank), cmp.Compare(t.Cost, o.Cost), cmp.Compare(t.Name, o.Name))
}

// Architecture returns the GOARCH value that a wish asks for.
func Architecture(h *provisionrv1.Hardware) string { return cmp.Or(h.GetArchitecture(), "amd64") }

// AllDisks returns the root disk, which may be nil, and then the data disks.
func AllDisks(h *provisionrv1.Hardware) []*provisionrv1.Disk {
	return append([]*provisionrv1.Disk{h.GetRootDisk()}, h.GetDisks()...)
}

// PickTypes returns the types that hardware.types names, in its order, or else the cheapest few that suit. Its errors are Invalid.
func PickTypes[T Typed](all []T, h *provisionrv1.Hardware) (picked []T, _ error) {
	all = slices.SortedFunc(slices.Values(all), func(a, b T) int { return a.machineType().compare(b.machineType()) })
	var names []string
	for _, t := range all {
		names = append(names, t.machineType().Name)
	}
	for _, name := range h.GetTypes() {
		i := slices.IndexFunc(all, func(t T) bool { return t.machineType().Name == name || t.machineType().ID == name })
		if i < 0 {
			return nil, Errorf(Invalid, "there is no machine type %q%s", name, Suggest(name, names))
		}
		if why := all[i].machineType().unfit(h); why != "" {
			return nil, Errorf(Invalid, "machine type %s is not suitable: %s", name, why)
		}
		picked = append(picked, all[i])
	}
	if len(picked) > 0 {
		return picked, nil
	}
	picked = slices.DeleteFunc(all, func(t T) bool { return t.machineType().Special || t.machineType().unfit(h) != "" })
	if len(picked) == 0 {
		return nil, Errorf(Invalid, "no general machine type for %s has %d processors and %d MiB and suits the pool: ask for less, or set hardware.types",
			Architecture(h), h.GetCpus(), h.GetMemoryMib())
	}
	return picked[:min(offeredTypes, len(picked))], nil
}

func (t MachineType) unfit(h *provisionrv1.Hardware) string {
	switch {
	case t.Architecture != Architecture(h):
		return fmt.Sprintf("it is %s, not %s", t.Architecture, Architecture(h))
	case t.CPUs < h.GetCpus() || t.MemoryMiB < h.GetMemoryMib():
		return fmt.Sprintf("it has %d processors and %d MiB, less than the pool requests", t.CPUs, t.MemoryMiB)
	}
	return t.Unfit
}
