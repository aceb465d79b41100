package service_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const unit = "zookeeper.service"

func resource(h *host.Host, want *agentv1.Service) converge.Resource {
	return service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{want}}}, h)[1]
}

// Each case gives the desired running and enabled settings, the unit's actual state, and the expected diff and systemd jobs.
func TestConverge(t *testing.T) {
	for _, c := range []struct {
		name             string
		running, enabled bool
		unit             host.Unit
		diff             string
		log              []string
	}{
		{name: "as wanted", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "active", File: "enabled"}},
		{name: "down", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "inactive", File: "enabled"},
			diff: "is inactive, wanted running", log: []string{"start " + unit}},
		{name: "failed", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "failed", File: "enabled"},
			diff: "is failed, wanted running", log: []string{"start " + unit}},
		{name: "disabled", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "active", File: "disabled"},
			diff: "is disabled, wanted enabled", log: []string{"enable " + unit}},
		{name: "enabled until reboot", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "active", File: "enabled-runtime"},
			diff: "is enabled-runtime, wanted enabled", log: []string{"enable " + unit}},
		{name: "down and disabled", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "inactive", File: "disabled"},
			diff: "is inactive, wanted running\nis disabled, wanted enabled", log: []string{"enable " + unit, "start " + unit}},
		{name: "static", running: true, enabled: true, unit: host.Unit{Load: "loaded", Active: "active", File: "static"}},
		{name: "to stop", unit: host.Unit{Load: "loaded", Active: "active", File: "enabled"},
			diff: "is active, wanted stopped\nis enabled, wanted not enabled", log: []string{"stop " + unit, "disable " + unit}},
		{name: "stopped", unit: host.Unit{Load: "loaded", Active: "failed", File: "masked"}},
		{name: "stopped, but at boot", enabled: true, unit: host.Unit{Load: "loaded", Active: "inactive", File: "enabled"}},
		{name: "not there and not wanted", unit: host.Unit{Load: "not-found", Active: "inactive"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _, u := hosttest.New(t)
			u.Set(unit, c.unit)
			r := resource(&h, &agentv1.Service{Name: unit, Running: c.running, Enabled: c.enabled})
			if d, err := r.Check(t.Context()); err != nil || d.Diff != c.diff {
				t.Errorf("Check before Apply = %q, %v, want %q", d.Diff, err, c.diff)
			}
			if c.diff == "" {
				return
			}
			if err := r.Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
				t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
			}
			if got := u.Log(); !slices.Equal(got, c.log) {
				t.Errorf("units: %q, want %q", got, c.log)
			}
		})
	}
}

func TestRestartsWhenAFileChanged(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	write := func(content string) {
		t.Helper()
		on := filepath.Join(h.Root, "etc/zoo.cfg")
		if err := errors.Join(os.MkdirAll(filepath.Dir(on), 0o755), os.WriteFile(on, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	want := &agentv1.Service{Name: unit, Running: true, Enabled: true, RestartOn: []string{"/etc/zoo.cfg", "/etc/none"}}
	expectJob := func(action string) {
		t.Helper()
		before := len(u.Log())
		r := resource(&h, want) // as after a restart of the agent
		d, err := r.Check(t.Context())
		if err != nil || d.Empty() != (action == "") {
			t.Errorf("Check before Apply = %q, %v, want a diff: %t", d.Diff, err, action != "")
		}
		if err := r.Apply(t.Context()); err != nil {
			t.Fatal(err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("Check after Apply = %q, %v, want no diff", d.Diff, err)
		}
		if got := strings.Join(u.Log()[before:], ", "); got != action {
			t.Errorf("units: %q, want %q", got, action)
		}
	}
	write("a")
	expectJob("start " + unit)
	expectJob("")
	write("b")
	expectJob("restart " + unit)
	write("b")
	expectJob("")
	// A file that has left the manifest causes one last restart if it differs from the content that the unit was started with.
	want.RestartOn = nil
	expectJob("")
	write("c")
	expectJob("restart " + unit)
	write("d")
	expectJob("")
	want.RestartOn = []string{"/etc/zoo.cfg"}
	expectJob("restart " + unit)
	// A corrupt record makes the unit restart once more.
	if err := os.WriteFile(filepath.Join(h.Root, "var/lib/provisionr-agent/restarts.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}
	expectJob("restart " + unit)
}

func TestUnitThatDoesNotExist(t *testing.T) {
	h, _, _ := hosttest.New(t)
	r := resource(&h, &agentv1.Service{Name: unit, Running: true})
	if d, err := r.Check(t.Context()); err != nil || d.Diff != "unit does not exist" {
		t.Errorf("check: %q, %v, want: unit does not exist", d.Diff, err)
	}
	if err := r.Apply(t.Context()); !errs.Is(err, errs.NotFound) || errs.HintOf(err) == "" {
		t.Errorf("apply: %v, want NotFound with a hint", err)
	}
}
