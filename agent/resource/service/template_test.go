package service_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// apply converges the services in order, and returns the systemd jobs that ran.
func apply(t *testing.T, h *host.Host, u *hosttest.Units, services ...*agentv1.Service) string {
	t.Helper()
	before := len(u.Log())
	for _, r := range service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: services}}, h) {
		d, err := r.Check(t.Context())
		if err == nil && !d.Empty() {
			if err = r.Apply(t.Context()); err == nil {
				d, err = r.Check(t.Context())
			}
		}
		if err != nil || !d.Empty() {
			t.Errorf("%s: %q, %v, want no diff", r.Name(), d.Diff, err)
		}
	}
	return strings.Join(u.Log()[before:], ", ")
}

func TestATemplateHasItsInstancesStarted(t *testing.T) {
	h, _, u := hosttest.New(t)
	template := &agentv1.Service{Name: "worker@.service", Running: true, Enabled: true, Content: new("[Service]\nExecStart=/bin/sleep %i\n")}
	one := &agentv1.Service{Name: "worker@1.service", Running: true, Enabled: true}
	u.Set(template.Name, host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	u.Set(one.Name, host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	if got := apply(t, &h, u, template, one); got != "daemon-reload, enable worker@1.service, start worker@1.service" {
		t.Errorf("new: %s, want the instance enabled and started", got)
	}
	template = proto.CloneOf(template)
	template.Content = new("[Service]\nExecStart=/bin/sleep 1%i\n")
	list := service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{template, one}}}, &h)
	if what := interrupts(t, list[1]); !strings.HasPrefix(what, "restart worker@1.service: ") {
		t.Errorf("the template says that it interrupts %q, want a restart of its instance", what)
	}
	if got := apply(t, &h, u, template, one); got != "daemon-reload, restart worker@1.service" {
		t.Errorf("changed: %s, want the instance restarted", got)
	}
	if got := apply(t, &h, u, template); got != "stop worker@1.service, disable worker@1.service" {
		t.Errorf("without its instance: %s, want the instance stopped and disabled", got)
	}
}

// unitsRequiring is a fake systemd in which other units fail to start until the file of the needed unit exists.
type unitsRequiring struct {
	*hosttest.Units
	needed string
	host   *host.Host
}

func (l unitsRequiring) Start(ctx context.Context, name string) error {
	if _, err := l.host.ReadFile("/etc/systemd/system/" + l.needed); err != nil && name != l.needed {
		return errors.New("Unit " + l.needed + " not found.")
	}
	return l.Units.Start(ctx, name)
}

func TestAUnitMayNeedOneThatIsListedLater(t *testing.T) {
	h, c, u := hosttest.New(t)
	c.Answer("journalctl", "")
	h.Units = unitsRequiring{u, "second.service", &h}
	u.Set("first.service", host.Unit{Load: "loaded", Active: "inactive", File: "static"})
	got := apply(t, &h, u,
		&agentv1.Service{Name: "first.service", Running: true, Enabled: true, Content: new("[Unit]\nRequires=second.service\n")},
		&agentv1.Service{Name: "second.service", Content: new("[Service]\n")})
	if got != "daemon-reload, daemon-reload, start first.service" {
		t.Errorf("units: %s, want two daemon-reloads and the start of first.service", got)
	}
}

// systemd does not start a socket whose service is already running, so the service is stopped first.
func TestASocketForAServiceThatRuns(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set("talk.socket", host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	u.Set("talk.service", host.Unit{Load: "loaded", Active: "active", File: "static"})
	want := &agentv1.Service{Name: "talk.socket", Running: true, Enabled: true}
	if got := interrupts(t, resource(&h, want)); got != "restart talk.service: talk.socket starts before it" {
		t.Errorf("interrupts %q, want a restart of talk.service", got)
	}
	if got := apply(t, &h, u, want); got != "stop talk.service, start talk.socket, start talk.service" {
		t.Errorf("units: %s, want the service stopped while the socket starts", got)
	}
}

func TestMasksOfOthers(t *testing.T) {
	h, _, u := hosttest.New(t)
	want := &agentv1.Service{Name: unit, Running: true, Enabled: true}
	u.Set(unit, host.Unit{Load: "masked", Active: "inactive", File: "masked-runtime"})
	if got := apply(t, &h, u, want); got != "unmask "+unit+", enable "+unit+", start "+unit {
		t.Errorf("with a runtime mask: %s, want unmask, enable and start", got)
	}
	u.Set(unit, host.Unit{Load: "masked", Active: "inactive", File: "masked-runtime"})
	if got := apply(t, &h, u, &agentv1.Service{Name: unit, Masked: true}); got != "mask "+unit {
		t.Errorf("got %s, want the runtime mask made permanent", got)
	}
	h.Units = packageMaskedUnits{u}
	if err := resource(&h, want).Apply(t.Context()); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "content") {
		t.Errorf("masked by its package: %v, want a Conflict that suggests content", err)
	}
}

// packageMaskedUnits is a fake systemd in which unmasking has no effect, as when a package ships the mask.
type packageMaskedUnits struct{ *hosttest.Units }

func (packageMaskedUnits) Unmask(context.Context, string) error { return nil }

// A oneshot that outlasts the timeout of its start job is not started a second time.
func TestALongOneshotRunsOnce(t *testing.T) {
	h, c, u := hosttest.New(t)
	c.Answer("journalctl", "")
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled", Oneshot: true})
	h.Units = slowUnits{u}
	want := &agentv1.Service{Name: unit, Running: true, Enabled: true}
	for _, active := range []string{"inactive", "activating", "inactive"} {
		u.Set(unit, host.Unit{Load: "loaded", Active: active, File: "enabled", Oneshot: true})
		apply(t, &h, u, want)
	}
	if got := strings.Join(u.Log(), ", "); got != "start "+unit {
		t.Errorf("units: %s, want one start", got)
	}
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled", Oneshot: true, Remains: true})
	if d, err := resource(&h, want).Check(t.Context()); err != nil || d.Empty() {
		t.Errorf("stopped unit with RemainAfterExit: %q, %v, want a diff", d.Diff, err)
	}
}

// slowUnits is a fake systemd whose start jobs time out.
type slowUnits struct{ *hosttest.Units }

func (s slowUnits) Start(ctx context.Context, name string) error {
	err := s.Units.Start(ctx, name)
	s.Set(name, host.Unit{Load: "loaded", Active: "activating", File: "enabled", Oneshot: true})
	return errors.Join(err, errors.New("job not done within 3m0s"))
}
