package facts

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/agent/host"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

type files map[string]string

func (f files) write(t *testing.T, root string) {
	for name, content := range f {
		name = filepath.Join(root, name)
		if os.MkdirAll(filepath.Dir(name), 0o755) != nil || os.WriteFile(name, []byte(content), 0o644) != nil {
			t.Errorf("cannot write %s", name)
		}
	}
}

// In a container, Measure reports the container's CPU and memory instead of the host's. The files in after are written between its two
// CPU samples. A second call reuses the result without waiting.
func TestActivityCountsOnlyTheMachine(t *testing.T) {
	for name, c := range map[string]struct {
		before, after files
		want          string
	}{
		"virtual machine": {nil, files{"proc/stat": "cpu  105 0 105 9999 9999 0 0 0\n"}, "0.25 of 4 CPUs, 6144 of 8192 bytes, up 60 s"},
		"container": {
			files{
				cgroup + "cgroup.type": "domain\n", cgroup + "cpu.max": "200000 100000\n", cgroup + "cpu.stat": "usage_usec 0\n",
				cgroup + "memory.max": "4096\n", cgroup + "memory.current": "3000\n", cgroup + "memory.stat": "inactive_file 1500\nactive_file 500\n",
			},
			files{cgroup + "cpu.stat": "usage_usec 100000\n"}, "0.5 of 2 CPUs, 1000 of 4096 bytes, up 60 s",
		},
		"container without controllers": {
			files{
				cgroup + "cgroup.type": "domain\n", cgroup + "cpu.stat": "usage_usec 0\n",
				"proc/1/status": "RssAnon: 1 kB\n", "proc/7/status": "RssAnon: 2 kB\n",
			},
			files{"proc/stat": "cpu  900 0 900 0 0 0 0 0\n"}, "0 of 4 CPUs, 3072 of 8192 bytes, up 60 s",
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := &host.Host{Root: t.TempDir()}
			all := files{
				"proc/meminfo": "MemTotal: 8 kB\nMemAvailable: 2 kB\n", "proc/stat": "cpu  100 0 100 0 0 0 0 0\n",
				"sys/devices/system/cpu/online": "0-3\n",
				"proc/uptime":                   "1060.50 1.00\n", "proc/1/stat": "1 (a b) S 0 1 1 0 -1 0 0 0 0 0 0 0 0 0 20 0 1 0 100000 1 1\n",
			}
			maps.Copy(all, c.before)
			all.write(t, h.Root)
			time.AfterFunc(firstWindow/2, func() { c.after.write(t, h.Root) })
			var a Activity
			for _, wait := range []time.Duration{firstWindow, 0} {
				start, m := time.Now(), a.Measure(t.Context(), h, nil)
				got := fmt.Sprintf("%g of %d CPUs, %d of %d bytes, up %d s",
					m.GetCpuBusy(), m.Cpus, m.MemoryBytes-m.MemoryAvailableBytes, m.MemoryBytes, m.UptimeSeconds)
				if got != c.want || time.Since(start) != wait {
					t.Errorf("%s: got %s after %s, want %s after %s", name, got, time.Since(start), c.want, wait)
				}
			}
		})
	}
}

type hungUnits struct{ host.Units }

func (hungUnits) Inspect(ctx context.Context, name string) (host.Detail, error) {
	if name == "a.service" {
		return host.Detail{Unit: host.Unit{Active: "failed"}}, nil
	}
	<-ctx.Done()
	return host.Detail{}, ctx.Err()
}

// Values that cannot be read stay empty, a service is "unknown" if systemd hangs, and template units are skipped.
func TestActivityGuessesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		services := []*agentv1.Service{{Name: "a.service"}, {Name: "template@.service"}, {Name: "b.service"}}
		m := new(Activity).Measure(t.Context(), &host.Host{Root: t.TempDir(), Units: hungUnits{}}, services)
		if m.CpuBusy != nil || m.UptimeSeconds != 0 || len(m.Services) != 2 || m.Services[0].State != "failed" || m.Services[1].State != "unknown" {
			t.Errorf("got %v, want no CPU use or uptime, and services in the states failed and unknown", m)
		}
	})
}
