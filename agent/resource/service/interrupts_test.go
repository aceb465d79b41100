package service_test

import (
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/changetest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func interrupts(t *testing.T, r converge.Resource) string {
	t.Helper()
	what, err := changetest.Interrupts(t.Context(), r)
	if err != nil {
		t.Fatal(err)
	}
	return what
}

// Interrupts must report a stop or restart only for a unit that is running. The unit is first started with "one" in its restartOn file.
// Each case then gives the new manifest entry, the unit's state and the file's content.
func TestWhatAServiceInterrupts(t *testing.T) {
	running := &agentv1.Service{Name: unit, Running: true, Enabled: true, RestartOn: []string{"/etc/f"}, Override: new("[Service]\n")}
	changed := proto.CloneOf(running)
	changed.Override = new("[Service]\nNice=5\n")
	disabled := proto.CloneOf(running)
	disabled.Enabled = false
	noOverride := proto.CloneOf(running)
	noOverride.Override = nil
	const dropIn = "/etc/systemd/system/zookeeper.service.d/60-provisionr.conf"
	for _, c := range []struct {
		name             string
		want             *agentv1.Service
		active           string
		file             string
		wantInterruption string
	}{
		{"as it was started", running, "active", "one", ""},
		{"only disabled", disabled, "active", "one", ""},
		{"a file that others write", running, "active", "two", "restart " + unit + ": changed since its start: /etc/f"},
		{"override changed", changed, "active", "one", "restart " + unit + ": changed since its start: " + dropIn},
		{"override removed", noOverride, "active", "one", "restart " + unit + ": changed since its start: " + dropIn},
		{"down", changed, "failed", "two", ""},
		{"coming up", changed, "activating", "two", ""},
		{"to be stopped", &agentv1.Service{Name: unit}, "active", "one", "stop " + unit + ": the manifest lists it as stopped"},
		{"stopped", &agentv1.Service{Name: unit}, "inactive", "one", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			h, _, u := hosttest.New(t)
			u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
			hosttest.Write(t, h, "etc/f", "one")
			if err := resource(&h, running).Apply(t.Context()); err != nil {
				t.Fatal(err)
			}
			u.Set(unit, host.Unit{Load: "loaded", Active: c.active, File: "enabled"})
			hosttest.Write(t, h, "etc/f", c.file)
			if got := interrupts(t, resource(&h, c.want)); got != c.wantInterruption {
				t.Errorf("Interrupts = %q, want %q", got, c.wantInterruption)
			}
		})
	}
}

// A new service waits until a removed service is stopped, because it may need that service's port. A service that has run before and
// crashed does not wait.
func TestANewServiceWaitsForRemovedServices(t *testing.T) {
	h, _, u := hosttest.New(t)
	const header = "# Managed by provisionr-agent.\n"
	hosttest.Write(t, h, "etc/systemd/system/old.service", header+"[Service]\n")
	u.Set("old.service", host.Unit{Load: "loaded", Active: "active", File: "enabled"})
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	pool := func() []converge.Resource {
		return service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{{Name: unit, Running: true, Enabled: true}}}}, &h)
	}
	const wantStop = "stop old.service: no longer listed"
	if list := pool(); interrupts(t, list[0]) != wantStop || interrupts(t, list[1]) != wantStop {
		t.Errorf("Interrupts = %q and %q, want the stop of old.service for both", interrupts(t, list[0]), interrupts(t, list[1]))
	}
	if err := pool()[1].Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	u.Set(unit, host.Unit{Load: "loaded", Active: "failed", File: "enabled"})
	if got := interrupts(t, pool()[1]); got != "" {
		t.Errorf("a crashed service waits for %q, want no wait", got)
	}
}

// A new service may need the port that another one has until it is restarted.
func TestANewServiceWaitsForARestart(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set("new.service", host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	old := &agentv1.Service{Name: unit, Running: true, Enabled: true, Override: new("[Service]\n")}
	if err := resource(&h, old).Apply(t.Context()); err != nil {
		t.Fatal(err)
	}
	old = proto.CloneOf(old)
	old.Override = new("[Service]\nEnvironment=PORT=81\n")
	list := service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{{Name: "new.service", Running: true, Enabled: true}, old}}}, &h)
	if what := interrupts(t, list[1]); what == "" || what != interrupts(t, list[2]) {
		t.Errorf("the new one waits for %q, the other for %q", what, interrupts(t, list[2]))
	}
}
