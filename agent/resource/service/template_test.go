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

// apply settles services in their order, and returns what was done to units.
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
			t.Errorf("%s: %q, %v", r.Name(), d.Text, err)
		}
	}
	return strings.Join(u.Log()[before:], ", ")
}

func TestATemplateHasItsInstancesStarted(t *testing.T) {
	h, _, u := hosttest.New(t)
	template := &agentv1.Service{Name: "worker@.service", Running: true, Enabled: true, Content: proto.String("[Service]\nExecStart=/bin/sleep %i\n")}
	one := &agentv1.Service{Name: "worker@1.service", Running: true, Enabled: true}
	u.Set(template.Name, host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	u.Set(one.Name, host.Unit{Load: "loaded", Active: "inactive", File: "disabled"})
	if got := apply(t, &h, u, template, one); got != "daemon-reload, enable worker@1.service, start worker@1.service" {
		t.Errorf("new: %s", got)
	}
	template = proto.CloneOf(template)
	template.Content = proto.String("[Service]\nExecStart=/bin/sleep 1%i\n")
	list := service.New(&desired.State{Pool: &agentv1.PoolComponent{Services: []*agentv1.Service{template, one}}}, &h)
	if what := interrupts(t, list[1]); !strings.HasPrefix(what, "restart worker@1.service: ") {
		t.Errorf("the template says that it interrupts %q", what)
	}
	if got := apply(t, &h, u, template, one); got != "daemon-reload, restart worker@1.service" {
		t.Errorf("changed: %s", got)
	}
	if got := apply(t, &h, u, template); got != "stop worker@1.service, disable worker@1.service" {
		t.Errorf("without its instance: %s", got)
	}
}

// lacking are units of which one cannot start without another.
type lacking struct {
	*hosttest.Units
	needed string
	host   *host.Host
}

func (l lacking) Start(ctx context.Context, name string) error {
	if _, err := l.host.ReadFile("/etc/systemd/system/" + l.needed); err != nil && name != l.needed {
		return errors.New("Unit " + l.needed + " not found.")
	}
	return l.Units.Start(ctx, name)
}

func TestAUnitMayNeedOneThatIsListedLater(t *testing.T) {
	h, c, u := hosttest.New(t)
	c.Answer("journalctl", "")
	h.Units = lacking{u, "second.service", &h}
	u.Set("first.service", host.Unit{Load: "loaded", Active: "inactive", File: "static"})
	got := apply(t, &h, u,
		&agentv1.Service{Name: "first.service", Running: true, Enabled: true, Content: proto.String("[Unit]\nRequires=second.service\n")},
		&agentv1.Service{Name: "second.service", Content: proto.String("[Service]\n")})
	if got != "daemon-reload, daemon-reload, start first.service" {
		t.Errorf("units: %s", got)
	}
}

// Systemd starts no socket whose service runs already.
func TestASocketForAServiceThatRuns(t *testing.T) {
	h, _, u := hosttest.New(t)
	u.Set("talk.socket", host.Unit{Load: "loaded", Active: "inactive", File: "enabled"})
	u.Set("talk.service", host.Unit{Load: "loaded", Active: "active", File: "static"})
	want := &agentv1.Service{Name: "talk.socket", Running: true, Enabled: true}
	if got := interrupts(t, resource(&h, want)); got != "restart talk.service: talk.socket starts before it" {
		t.Errorf("interrupts %q", got)
	}
	if got := apply(t, &h, u, want); got != "stop talk.service, start talk.socket, start talk.service" {
		t.Errorf("units: %s", got)
	}
}

func TestMasksOfOthers(t *testing.T) {
	h, _, u := hosttest.New(t)
	want := &agentv1.Service{Name: unit, Running: true, Enabled: true}
	u.Set(unit, host.Unit{Load: "masked", Active: "inactive", File: "masked-runtime"})
	if got := apply(t, &h, u, want); got != "unmask "+unit+", enable "+unit+", start "+unit {
		t.Errorf("until the next boot: %s", got)
	}
	u.Set(unit, host.Unit{Load: "masked", Active: "inactive", File: "masked-runtime"})
	if got := apply(t, &h, u, &agentv1.Service{Name: unit, Masked: true}); got != "mask "+unit {
		t.Errorf("to be masked for good: %s", got)
	}
	h.Units = masking{u}
	if err := resource(&h, want).Apply(t.Context()); !errs.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "content") {
		t.Errorf("by its package: %v", err)
	}
}

// masking are units that their packages mask.
type masking struct{ *hosttest.Units }

func (masking) Unmask(context.Context, string) error { return nil }

// A job that works for longer than its start is waited for is not started a second time.
func TestALongOneshotRunsOnce(t *testing.T) {
	h, c, u := hosttest.New(t)
	c.Answer("journalctl", "")
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled", Oneshot: true})
	h.Units = slow{u}
	want := &agentv1.Service{Name: unit, Running: true, Enabled: true}
	for _, active := range []string{"inactive", "activating", "inactive"} {
		u.Set(unit, host.Unit{Load: "loaded", Active: active, File: "enabled", Oneshot: true})
		apply(t, &h, u, want)
	}
	if got := strings.Join(u.Log(), ", "); got != "start "+unit {
		t.Errorf("units: %s", got)
	}
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive", File: "enabled", Oneshot: true, Remains: true})
	if d, err := resource(&h, want).Check(t.Context()); err != nil || d.Empty() {
		t.Errorf("one that remains, and was stopped: %q, %v", d.Text, err)
	}
}

// slow are units whose start is not done within its time.
type slow struct{ *hosttest.Units }

func (s slow) Start(ctx context.Context, name string) error {
	err := s.Units.Start(ctx, name)
	s.Set(name, host.Unit{Load: "loaded", Active: "activating", File: "enabled", Oneshot: true})
	return errors.Join(err, errors.New("job not done within 3m0s"))
}
