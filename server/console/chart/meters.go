package chart

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A Meter is amber from meterWarn percent, and red from meterBad.
const meterWarn, meterBad = 80, 95

// Meter shows how much of a CPU, memory or disk is in use.
type Meter struct {
	Name, Detail string
	// Percent is negative if the use is unknown.
	Percent int
}

// Tone returns the CSS class that colours the meter.
func (m Meter) Tone() string {
	switch {
	case m.Percent >= meterBad:
		return "bad"
	case m.Percent >= meterWarn:
		return "warn"
	}
	return "good"
}

// Meters returns the meters for a machine's CPU, memory and disks. Where usage has no live measurement, or is nil, it falls back to the
// facts that the machine last reported.
func Meters(usage *provisionrv1.MachineUsage, facts *provisionrv1.Facts) (all []Meter) {
	if usage != nil && usage.CpuBusy != nil {
		all = append(all, Meter{"CPU", "of " + text.Count(int(usage.GetCpus()), "CPU"), int(usage.GetCpuBusy()*100 + .5)})
	} else if facts.GetCpus() > 0 {
		all = append(all, Meter{"CPU", text.Count(int(facts.GetCpus()), "CPU"), -1})
	}
	if usage.GetMemoryBytes() > 0 {
		all = append(all, bytesMeter("Memory", usage.GetMemoryBytes(), usage.GetMemoryAvailableBytes()))
	} else if facts.GetMemoryMib() > 0 {
		all = append(all, Meter{"Memory", findings.Bytes(uint64(facts.GetMemoryMib()) << 20), -1})
	}
	disks := usage.GetFilesystems()
	if len(disks) == 0 {
		disks = facts.GetFilesystems()
	}
	for _, d := range disks {
		m := bytesMeter("Disk "+d.GetPath(), d.GetSizeBytes(), d.GetAvailableBytes())
		// A disk without free inodes is as full as one without space.
		if inodes := percentUsed(d.GetInodes(), d.GetAvailableInodes()); inodes > m.Percent && inodes >= meterWarn {
			m.Percent, m.Detail = inodes, fmt.Sprintf("of %d inodes; %s", d.GetInodes(), m.Detail)
		}
		all = append(all, m)
	}
	return all
}

func bytesMeter(name string, size, available uint64) Meter {
	return Meter{name, findings.Bytes(size-min(available, size)) + " of " + findings.Bytes(size), percentUsed(size, available)}
}

func percentUsed(size, available uint64) int {
	return int(100*float64(size-min(available, size))/float64(max(size, 1)) + .5)
}
