// Package hardware provides the machine's CPU count, memory and network interface to the templates in a manifest.
//
// A value changes only when the machine really does, because a new value rewrites files and restarts services. For the same reason, a
// value that cannot be read is an error and is never guessed.
package hardware

import (
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/provisionr/provisionr/agent/host"
)

const (
	// cgroup is the root of the machine's hierarchy, which has limits only in a container (cgroup-v2.rst of Linux).
	cgroup = "/sys/fs/cgroup/"
	// memoryRecord is the file with the memory size that templates last received, in MiB.
	memoryRecord = "/var/lib/provisionr-agent/memory"
	// A change of less than one part in memoryTolerance is ignored. The kernel reserves a different amount at each boot.
	memoryTolerance = 16
)

// Machine is the machine that the agent runs on.
type Machine struct {
	Host *host.Host
	// Address is the machine's own, without prefix length.
	Address string
}

// CPUs returns the number of CPUs that are online, or the container's quota, rounded up, if that is less.
func (m Machine) CPUs() (int, error) {
	list := m.read(cgroup + "cpuset.cpus.effective")
	if list == "" {
		list = m.read("/sys/devices/system/cpu/online")
	}
	cpus := 0
	for span := range strings.SplitSeq(list, ",") {
		var first, last int
		switch n, _ := fmt.Sscanf(span, "%d-%d", &first, &last); n {
		case 0:
			return 0, fmt.Errorf("cannot count the CPUs: the kernel lists %q", list)
		case 1:
			last = first
		}
		cpus += last - first + 1
	}
	var quota, period int
	if _, err := fmt.Sscan(m.read(cgroup+"cpu.max"), &quota, &period); err == nil && period > 0 {
		cpus = min(cpus, (quota+period-1)/period)
	}
	return cpus, nil
}

// MemoryMiB returns the memory that the kernel can use, or the container's limit if that is less.
func (m Machine) MemoryMiB() (int, error) {
	var kib int
	if _, err := fmt.Sscanf(m.read("/proc/meminfo"), "MemTotal: %d kB", &kib); err != nil {
		return 0, fmt.Errorf("cannot read the size of the memory: %w", err)
	}
	mib := kib >> 10
	if limit, err := strconv.Atoi(m.read(cgroup + "memory.max")); err == nil && limit>>20 < mib {
		return limit >> 20, nil
	}
	if recorded, err := strconv.Atoi(m.read(memoryRecord)); err == nil && max(recorded-mib, mib-recorded) < recorded/memoryTolerance {
		return recorded, nil
	}
	if err := m.Host.WriteFile(memoryRecord, []byte(strconv.Itoa(mib)), host.Attributes{Mode: 0o644}); err != nil {
		return 0, fmt.Errorf("cannot record the size of the memory: %w", err)
	}
	return mib, nil
}

// Interface returns the name of the network interface that has the machine's address.
func (m Machine) Interface() (string, error) {
	all, err := net.Interfaces()
	if err != nil {
		return "", fmt.Errorf("cannot list the network interfaces: %w", err)
	}
	for _, i := range all {
		addresses, _ := i.Addrs() // An interface that has just gone away has none.
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil && p.Addr().String() == m.Address {
				return i.Name, nil
			}
		}
	}
	return "", fmt.Errorf("no network interface has the address %q", m.Address)
}

// read returns a file's text, which is empty if the file cannot be read.
func (m Machine) read(name string) string {
	data, _ := m.Host.ReadFile(name)
	return strings.TrimSpace(string(data))
}
