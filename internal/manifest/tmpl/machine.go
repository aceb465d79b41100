package tmpl

import "fmt"

// Hardware provides the facts that only the machine itself knows. Its methods are called only if a template uses them, and must return
// stable results.
type Hardware interface {
	CPUs() (int, error)
	MemoryMiB() (int, error)
	// Interface returns the name of the network interface that has the machine's address.
	Interface() (string, error)
}

// sampleHardware stands in where there is no machine.
type sampleHardware struct{}

func (sampleHardware) CPUs() (int, error)         { return 8, nil }
func (sampleHardware) MemoryMiB() (int, error)    { return 16384, nil }
func (sampleHardware) Interface() (string, error) { return "eth0", nil }

// Machine is the template value .Machine: the machine for which a file is rendered.
type Machine struct {
	// Name is the slot name, such as zk-1. FQDN has no trailing dot.
	Name, FQDN string
	// Index is the slot's number within the pool, from 1.
	Index int
	// Address is the machine's own, without prefix length.
	Address string
	// Pool is the name of the pool.
	Pool string
	// ID is the machine's id; a replacement has another.
	ID string

	hardware Hardware
	zone     string
}

// CPUs is the number of CPUs that the machine may use.
func (m Machine) CPUs() (int, error) { return m.hardware.CPUs() }

// MemoryMiB is the memory that the machine may use.
func (m Machine) MemoryMiB() (int, error) { return m.hardware.MemoryMiB() }

// Interface is the network interface that has the machine's address.
func (m Machine) Interface() (string, error) { return m.hardware.Interface() }

// Zone is the availability zone. It is empty if the provider has none.
func (m Machine) Zone() string { return m.zone }

// Format prints only the exported fields, so that a machine printed as a whole gives the same bytes in every release.
func (m Machine) Format(f fmt.State, verb rune) {
	type Machine struct {
		Name, FQDN        string
		Index             int
		Address, Pool, ID string
	}
	fmt.Fprintf(f, fmt.FormatString(f, verb), Machine{m.Name, m.FQDN, m.Index, m.Address, m.Pool, m.ID})
}
