package hardware_test

import (
	"fmt"
	"path"
	"testing"

	"github.com/provisionr/provisionr/agent/facts/hardware"
	"github.com/provisionr/provisionr/agent/host"
)

// Each step writes one file, and expects "CPUs error MiB error". Container limits apply, but a small change of the memory is ignored.
func TestAnswersFollowOnlyRealChanges(t *testing.T) {
	h := &host.Host{Root: t.TempDir()}
	write := func(name, content string) {
		t.Helper()
		if err := h.MkdirAll(path.Dir(name), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := h.WriteFile(name, []byte(content+"\n"), host.Attributes{Mode: 0o644}); err != nil {
			t.Fatal(err)
		}
	}
	write("/var/lib/provisionr-agent/other", "")
	write("/sys/devices/system/cpu/online", "0-3,6")
	for _, step := range []struct{ name, content, want string }{
		{"/proc/meminfo", "MemTotal:   4096000 kB\nMemFree: 1 kB", "5 <nil> 4000 <nil>"},
		{"/proc/meminfo", "MemTotal:   4090000 kB", "5 <nil> 4000 <nil>"},
		{"/proc/meminfo", "MemTotal:   8192000 kB", "5 <nil> 8000 <nil>"},
		{"/sys/fs/cgroup/memory.max", "max", "5 <nil> 8000 <nil>"},
		{"/sys/fs/cgroup/memory.max", "536870912", "5 <nil> 512 <nil>"},
		{"/sys/fs/cgroup/cpu.max", "max 100000", "5 <nil> 512 <nil>"},
		{"/sys/fs/cgroup/cpu.max", "150000 100000", "2 <nil> 512 <nil>"},
	} {
		write(step.name, step.content)
		m := hardware.Machine{Host: h}
		if got := fmt.Sprint(m.CPUs()) + " " + fmt.Sprint(m.MemoryMiB()); got != step.want {
			t.Errorf("with %q in %s: got %s, want %s", step.content, step.name, got, step.want)
		}
	}
}

func TestInterfaceIsThatOfTheAddress(t *testing.T) {
	if got, err := (hardware.Machine{Address: "127.0.0.1"}).Interface(); got != "lo" {
		t.Errorf("got %q, %v, want lo", got, err)
	}
	if got, err := (hardware.Machine{}).Interface(); err == nil {
		t.Errorf("got %q without an address, want an error", got)
	}
}
