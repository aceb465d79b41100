package service_test

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// oneshotUnits is a fake systemd whose units have already finished when Start returns.
type oneshotUnits struct{ *hosttest.Units }

func (e oneshotUnits) Start(ctx context.Context, name string) error {
	err := e.Units.Start(ctx, name)
	e.Set(name, host.Unit{Load: "loaded", Active: "inactive", File: "enabled", Oneshot: true})
	return err
}

func TestAOneshotRunsOnceForEachContent(t *testing.T) {
	h, _, u := hosttest.New(t)
	h.Units = oneshotUnits{u}
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled", Oneshot: true})
	want := &agentv1.Service{Name: unit, Running: true, Enabled: true, RestartOn: []string{"/etc/f"}}
	for _, content := range []string{"a", "a", "b"} {
		hosttest.Write(t, h, "etc/f", content)
		r := resource(&h, want) // as after a restart of the agent
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("%s: Check = %q, %v, want no diff", content, d.Diff, err)
		}
	}
	if got := strings.Join(u.Log(), ", "); got != "start "+unit+", restart "+unit {
		t.Errorf("units: %q, want one start and one restart", got)
	}
}

func TestWhatATimerStartsIsNotInterrupted(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set("backup.daily.service", host.Unit{Load: "loaded", Active: "active", File: "static"})
	list := service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{
		{Name: "backup.daily.timer", Running: true, Enabled: true}, {Name: "backup.daily.service"},
	}}}, &h)
	if d, err := list[2].Check(t.Context()); err != nil || !d.Empty() {
		t.Errorf("the service: Check = %q, %v, want no diff", d.Diff, err)
	}
	// The timer needs the service's unit.
	if !slices.Contains(list[1].Traits().After, "service/backup.daily.service") {
		t.Error("the timer does not wait for its service")
	}
}

// Safeguard: A unit file that the agent replaced is restored when the service leaves the manifest.
func TestTheAdministratorsUnitComesBack(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set(unit, host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	hosttest.Write(t, h, "etc/systemd/system/"+unit, "[Service]\nExecStart=/theirs\n")
	content := "[Service]\nExecStart=/ours\n"
	if err := resource(&h, &agentv1.Service{Name: unit, Running: true, Enabled: true, Content: &content}).Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if err := service.New(&desired.State{Pool: &agentv1.PoolComponent{}}, &h)[0].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(filepath.Join(h.Root, "etc/systemd/system", unit)); err != nil || string(b) != "[Service]\nExecStart=/theirs\n" {
		t.Errorf("got %q, %v, want the administrator's unit file", b, err)
	}
	if slices.Contains(u.Log(), "stop "+unit) {
		t.Error("it was stopped")
	}
}
