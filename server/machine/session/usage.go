package session

import (
	"math"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/text"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxServices limits the number of systemd units in a machine's usage.
const maxServices = 64

// Usage converts an agent's measurement of resource usage to the API's form. Because agents are not trusted, it truncates texts and
// lists, and drops values that are out of range.
func Usage(m *agentv1.Measurement) *provisionrv1.MachineUsage {
	usage := &provisionrv1.MachineUsage{
		Cpus: m.GetCpus(), MemoryBytes: m.GetMemoryBytes(), MemoryAvailableBytes: min(m.GetMemoryAvailableBytes(), m.GetMemoryBytes()),
		Filesystems: disksOf(m.GetFilesystems()),
	}
	if busy := m.GetCpuBusy(); m != nil && busy >= 0 && busy <= 1 {
		usage.CpuBusy = m.CpuBusy
	}
	if seconds := m.GetUptimeSeconds(); seconds > 0 && seconds <= math.MaxUint32 {
		usage.Uptime = &durationpb.Duration{Seconds: int64(seconds)}
	}
	for _, s := range m.GetServices()[:min(len(m.GetServices()), maxServices)] {
		one := &provisionrv1.ServiceState{
			Unit: text.Head(s.GetUnit(), maxFact), State: text.Head(s.GetState(), maxFact), Detail: text.Head(s.GetDetail(), maxFact),
			Restarts: s.GetRestarts(),
		}
		if s.GetSince().IsValid() {
			one.Since = s.GetSince()
		}
		usage.Services = append(usage.Services, one)
	}
	return usage
}

func disksOf(filesystems []*agentv1.FilesystemUsage) (disks []*provisionrv1.DiskUsage) {
	for _, d := range filesystems[:min(len(filesystems), maxFilesystems)] {
		disks = append(disks, &provisionrv1.DiskUsage{
			Path: text.Head(d.GetPath(), maxFact), SizeBytes: d.GetSizeBytes(), AvailableBytes: d.GetAvailableBytes(),
			Inodes: d.GetInodes(), AvailableInodes: d.GetAvailableInodes(),
		})
	}
	return disks
}
