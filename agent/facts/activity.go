package facts

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/agent/facts/hardware"
	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// cgroup is the root of the machine's hierarchy (cgroup-v2.rst of Linux).
	cgroup = "/sys/fs/cgroup/"
	// tick is the unit of times in /proc: USER_HZ is 100 on all supported architectures.
	tick = 10 * time.Millisecond
	// CPU use is averaged since the previous sample, if that sample is between minWindow and maxWindow old. If it is newer, the
	// previous result is reused. If it is older or missing, two samples are taken firstWindow apart.
	firstWindow = 100 * time.Millisecond
	minWindow   = time.Second
	maxWindow   = 30 * time.Second
	// maxServices bounds the units in a measurement, and servicesTimeout the wait for systemd.
	maxServices     = 64
	servicesTimeout = time.Second
)

// Activity measures a machine's resource usage on demand, without any background work. The zero value is ready for use.
type Activity struct {
	mu sync.Mutex
	// The previous sample: its time, the total CPU time used until then, and the resulting average number of busy CPUs.
	at    time.Time
	spent time.Duration
	busy  float64
}

// Measure is like the function [Measure], and adds CPU use, uptime and services. In a container it counts only the container.
func (a *Activity) Measure(ctx context.Context, h *host.Host, services []*agentv1.Service) *agentv1.Measurement {
	m := Measure(h)
	// Only non-root cgroups have cgroup.type, so if the file exists here, this is a container.
	contained := read(h, cgroup+"cgroup.type") != ""
	if contained {
		containerMemory(h, m)
	}
	if cpus, err := (hardware.Machine{Host: h}).CPUs(); err == nil {
		if busy, ok := a.busyCPUs(h, contained); ok {
			share := min(1, busy/float64(cpus))
			m.Cpus, m.CpuBusy = uint32(cpus), &share
		}
	}
	m.UptimeSeconds = uint64(uptime(h).Seconds())
	ctx, cancel := context.WithTimeout(ctx, servicesTimeout)
	defer cancel()
	for _, s := range services[:min(len(services), maxServices)] {
		if host.IsTemplate(s.GetName()) { // A template has no state.
			continue
		}
		unit := &agentv1.UnitActivity{Unit: s.GetName(), State: "unknown"}
		if d, err := h.Units.Inspect(ctx, s.GetName()); err == nil {
			unit.State, unit.Detail, unit.Restarts = d.Active, d.Sub, uint32(d.Restarts)
			if !d.Changed.IsZero() {
				unit.Since = timestamppb.New(d.Changed)
			}
		}
		m.Services = append(m.Services, unit)
	}
	return m
}

func (a *Activity) busyCPUs(h *host.Host, contained bool) (busy float64, ok bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch age := time.Since(a.at); {
	case age < minWindow:
		return a.busy, true
	case age > maxWindow:
		if a.spent, ok = cpuTime(h, contained); !ok {
			return 0, false
		}
		a.at = time.Now()
		time.Sleep(firstWindow)
	}
	spent, ok := cpuTime(h, contained)
	if ok {
		a.busy = max(0, float64(spent-a.spent)/float64(time.Since(a.at)))
		a.at, a.spent = time.Now(), spent
	}
	return a.busy, ok
}

// cpuTime returns the time that all CPUs together have worked (proc_stat(5)).
func cpuTime(h *host.Host, contained bool) (time.Duration, bool) {
	if contained {
		micros, ok := cgroupStat(read(h, cgroup+"cpu.stat"), "usage_usec")
		return time.Duration(micros) * time.Microsecond, ok
	}
	var user, nice, system, idle, iowait, irq, softirq time.Duration
	_, err := fmt.Sscanf(read(h, "/proc/stat"), "cpu %d %d %d %d %d %d %d", &user, &nice, &system, &idle, &iowait, &irq, &softirq)
	return (user + nice + system + irq + softirq) * tick, err == nil
}

// containerMemory replaces the host's memory by the container's. Caches count as available, as they do in /proc/meminfo.
func containerMemory(h *host.Host, m *agentv1.Measurement) {
	if limit, err := strconv.ParseUint(strings.TrimSpace(read(h, cgroup+"memory.max")), 10, 64); err == nil {
		m.MemoryBytes = min(m.MemoryBytes, limit)
	}
	used, err := strconv.ParseUint(strings.TrimSpace(read(h, cgroup+"memory.current")), 10, 64)
	if err == nil {
		stat := read(h, cgroup+"memory.stat")
		for _, cache := range []string{"active_file", "inactive_file", "slab_reclaimable"} {
			n, _ := cgroupStat(stat, cache)
			used -= min(used, n)
		}
	} else { // The host has given the container no memory controller, so its processes are added up.
		statuses, _ := fs.Glob(os.DirFS(filepath.Join(h.Root, "/proc")), "[0-9]*/status")
		for _, status := range statuses {
			used += meminfoBytes(read(h, "/proc/"+status), "RssAnon")
		}
	}
	m.MemoryAvailableBytes = m.MemoryBytes - min(used, m.MemoryBytes)
}

// cgroupStat returns the value of key in a cgroup file whose lines have the form "key number".
func cgroupStat(content, key string) (uint64, bool) {
	for line := range strings.Lines(content) {
		if value, ok := strings.CutPrefix(strings.TrimSpace(line), key+" "); ok {
			n, err := strconv.ParseUint(value, 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// uptime returns the age of process 1, because a container's /proc/uptime is its host's (proc_pid_stat(5)).
func uptime(h *host.Host) time.Duration {
	const starttime = 19 // counted from the field after the command's name
	var seconds float64
	stat := read(h, "/proc/1/stat")
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if _, err := fmt.Sscan(read(h, "/proc/uptime"), &seconds); err != nil || len(fields) <= starttime {
		return 0
	}
	ticks, _ := strconv.Atoi(fields[starttime])
	return max(0, time.Duration(seconds*float64(time.Second))-time.Duration(ticks)*tick)
}
