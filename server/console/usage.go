package console

import (
	"context"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	// A page waits for an agent for usageTimeout while a person waits for the page, and for usageRefreshTimeout in a live update.
	usageTimeout        = 400 * time.Millisecond
	usageRefreshTimeout = 2 * time.Second
	// A meter is amber from meterWarn percent, and red from meterBad.
	meterWarn, meterBad = 80, 95
)

// usageView is what a machine uses now or, failing that, its last facts.
type usageView struct {
	// Live is true if the agent has answered.
	Live     bool
	Meters   []meter
	Uptime   string
	Services []serviceRow
}

type meter struct {
	Name, Detail string
	// Percent is negative if the use is unknown.
	Percent int
}

func (m meter) Tone() string {
	switch {
	case m.Percent >= meterBad:
		return "bad"
	case m.Percent >= meterWarn:
		return "warn"
	}
	return "good"
}

type serviceRow struct {
	*provisionrv1.ServiceState
	Logs string
}

// usageOf never fails: a machine's page is needed most when its agent does not answer.
func (r *request) usageOf(ctx context.Context, m *provisionrv1.Machine) *usageView {
	if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return nil
	}
	var now *provisionrv1.MachineUsage
	if s := m.GetStatus(); s.GetAgent() != nil && s.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE {
		timeout := usageTimeout
		if isRefresh(r.Request) {
			timeout = usageRefreshTimeout
		}
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		now, _ = r.machines.GetMachineUsage(ctx, &provisionrv1.GetMachineRequest{Name: nameOf(m), Consistency: local})
	}
	v := &usageView{Live: now != nil, Meters: meters(now, m.GetStatus().GetFacts())}
	if now.GetUptime() != nil {
		v.Uptime = duration(now.GetUptime().AsDuration())
	}
	for _, s := range now.GetServices() {
		v.Services = append(v.Services, serviceRow{s, r.logsOf(m.GetSpec().GetPool(), nameOf(m), s.GetUnit())})
	}
	v.Services = firstIf(v.Services, func(s serviceRow) bool { return s.GetState() == "failed" })
	return v
}

// meters takes from the facts what was not measured.
func meters(now *provisionrv1.MachineUsage, facts *provisionrv1.Facts) (all []meter) {
	if now != nil && now.CpuBusy != nil {
		all = append(all, meter{"CPU", "of " + text.Count(int(now.GetCpus()), "CPU"), int(now.GetCpuBusy()*100 + .5)})
	} else if facts.GetCpus() > 0 {
		all = append(all, meter{"CPU", text.Count(int(facts.GetCpus()), "CPU"), -1})
	}
	if now.GetMemoryBytes() > 0 {
		all = append(all, bytesMeter("Memory", now.GetMemoryBytes(), now.GetMemoryAvailableBytes()))
	} else if facts.GetMemoryMib() > 0 {
		all = append(all, meter{"Memory", findings.Bytes(uint64(facts.GetMemoryMib()) << 20), -1})
	}
	disks := now.GetFilesystems()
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

func bytesMeter(name string, size, available uint64) meter {
	return meter{name, findings.Bytes(size-min(available, size)) + " of " + findings.Bytes(size), percentUsed(size, available)}
}

func percentUsed(size, available uint64) int {
	return int(100*float64(size-min(available, size))/float64(max(size, 1)) + .5)
}
