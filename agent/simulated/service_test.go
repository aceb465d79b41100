package simulated

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Each step changes a simulated service or a file, and expects the restart or stop that a real service would need, if any.
func TestWhatInterruptsAService(t *testing.T) {
	h := &host.Host{Root: t.TempDir(), Commands: noSystem{}, Units: noSystem{}}
	m := &memory{host: h, applied: map[string][32]byte{}, running: map[string][32]byte{}}
	app := &agentv1.Service{Name: "app.service", Running: true, RestartOn: []string{"/app.conf"}}
	pool := &agentv1.PoolComponent{Services: []*agentv1.Service{app}}
	for _, step := range []struct {
		name   string
		change func()
		want   string
	}{
		{"the first start", func() {}, ""},
		{"enabling it", func() { app.Enabled = true }, ""},
		{"another file", func() { _ = write(h, "/other.conf", "1", 0o644) }, ""},
		{"its file", func() { _ = write(h, "/app.conf", "1", 0o644) }, "restart app.service"},
		{"its unit", func() { app.Override = new("[Service]") }, "restart app.service"},
		{"stopping it", func() { app.Running = false }, "stop app.service"},
		{"starting it", func() { app.Running = true }, ""},
		{"removing it", func() { pool.Services = nil }, "stop app.service"},
	} {
		step.change()
		got := ""
		for _, r := range m.resources(&desired.State{Machine: &agentv1.MachineComponent{}, Pool: pool}, h) {
			if !strings.HasPrefix(r.Name(), "service/") {
				continue
			}
			if diff, _ := r.Check(t.Context()); !diff.Empty() {
				what, _ := changetest.Interrupts(t.Context(), r)
				action, _, _ := strings.Cut(what, ":")
				got += action
				if err := r.Apply(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		}
		if got != step.want {
			t.Errorf("%s interrupts %q, want %q", step.name, got, step.want)
		}
	}
}
