package provider

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// offeredTypes is how many machine types are offered to a pool that does not name any.
const offeredTypes = 3

// ExtraTemporaryDisk is the key in Choice.extra of the path at which cloud-init mounts a disk that comes with the machine type.
const ExtraTemporaryDisk = "temporary_disk"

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
	// Unfit says why the type does not suit the pool, for reasons other than its size and architecture.
	Unfit string
}

// Architecture returns the requested architecture as a GOARCH value. The default is amd64.
func Architecture(h *provisionrv1.Hardware) string { return cmp.Or(h.GetArchitecture(), "amd64") }

// AllDisks returns the root disk, which may be nil, and then the data disks.
func AllDisks(h *provisionrv1.Hardware) []*provisionrv1.Disk {
	return append([]*provisionrv1.Disk{h.GetRootDisk()}, h.GetDisks()...)
}

// PickTypes returns the types that hardware.types names, in that order. If it names none, PickTypes returns the cheapest few types that
// meet the requirements. All errors are of kind Invalid.
func PickTypes(all []MachineType, h *provisionrv1.Hardware) ([]MachineType, error) {
	cheapestFirst := func(a, b MachineType) int { return cmp.Or(cmp.Compare(a.Cost, b.Cost), cmp.Compare(a.Name, b.Name)) }
	return FirstTypes(slices.SortedFunc(slices.Values(all), cheapestFirst), h)
}

// FirstTypes is like [PickTypes], but prefers types in the order given and ignores their costs.
func FirstTypes(all []MachineType, h *provisionrv1.Hardware) ([]MachineType, error) {
	var picked []MachineType
	for _, name := range h.GetTypes() {
		t, err := Find("machine type", name, all, func(t MachineType) []string { return []string{t.Name} })
		if err != nil {
			return nil, err
		}
		if why := t.unfitReason(h); why != "" {
			return nil, Errorf(Invalid, "machine type %s is not suitable: %s", name, why)
		}
		picked = append(picked, t)
	}
	if len(picked) > 0 {
		return picked, nil
	}
	picked = slices.DeleteFunc(slices.Clone(all), func(t MachineType) bool { return t.Special || t.unfitReason(h) != "" })
	if len(picked) == 0 {
		return nil, Errorf(Invalid, "no general machine type for %s %s: ask for less, or set hardware.types",
			Architecture(h), describeRequirements(h))
	}
	return picked[:min(offeredTypes, len(picked))], nil
}

// unfitReason returns why the type does not meet the requirements, or "" if it does.
func (t MachineType) unfitReason(h *provisionrv1.Hardware) string {
	switch {
	case t.Architecture != Architecture(h):
		return fmt.Sprintf("it is %s, not %s", t.Architecture, Architecture(h))
	case t.CPUs < h.GetCpus() || t.MemoryMiB < h.GetMemoryMib():
		return fmt.Sprintf("it has %d processors and %d MiB, less than the pool requests", t.CPUs, t.MemoryMiB)
	}
	return t.Unfit
}

// describeRequirements formats the requirements for an error message, leaving out the sizes that the pool does not set.
func describeRequirements(h *provisionrv1.Hardware) string {
	var sizes []string
	if h.GetCpus() > 0 {
		sizes = append(sizes, text.Count(int(h.GetCpus()), "processor"))
	}
	if h.GetMemoryMib() > 0 {
		sizes = append(sizes, fmt.Sprintf("%d MiB", h.GetMemoryMib()))
	}
	if len(sizes) == 0 {
		return "suits the pool"
	}
	return "has " + strings.Join(sizes, " and ") + " and suits the pool"
}
