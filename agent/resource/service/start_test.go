package service_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/service"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// failingStart is a fake systemd in which starting the named unit fails, and leaves it in the given state.
type failingStart struct {
	*hosttest.Units
	name, active, sub string
}

func (e failingStart) Start(ctx context.Context, name string) error {
	return e.end(name, e.Units.Start(ctx, name))
}

func (e failingStart) Restart(ctx context.Context, name string) error {
	return e.end(name, e.Units.Restart(ctx, name))
}

func (e failingStart) end(name string, err error) error {
	if name != e.name {
		return err
	}
	e.SetDetail(name, host.Detail{Unit: host.Unit{Load: "loaded", Active: e.active, Sub: e.sub}, Invocation: "abc", Result: "exit-code"})
	return errors.New("the job did not succeed")
}

func TestFailedStartIsExplainedByItsJournal(t *testing.T) {
	h, c, u := hosttest.New(t)
	u.Set(unit, host.Unit{Load: "loaded", Active: "inactive"})
	h.Units = failingStart{u, unit, "failed", "failed"}
	c.Answer("journalctl", `{"MESSAGE":"java: not found","_PID":"7"}`+"\n"+`{"MESSAGE":"Failed to start.","_PID":"1"}`)
	s := &desired.State{
		Machine: &agentv1.MachineComponent{Name: "zk-1"},
		Pool:    &agentv1.PoolComponent{Services: []*agentv1.Service{{Name: unit, Running: true}}},
	}
	got, _ := errors.AsType[*converge.Failure](service.New(s, &h)[1].Apply(t.Context()))
	want := &converge.Failure{
		Kind: agentv1.FailureKind_FAILURE_KIND_UNIT, Cause: "java: not found", Evidence: []string{"java: not found", "Failed to start."},
		Next: "the agent starts it again, at least once a minute", Command: "provisionr logs zk-1 zookeeper",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestWhatSystemdIsStillStartingIsNoFailedStep(t *testing.T) {
	for _, sub := range []string{"start", "auto-restart"} {
		h, _, u := hosttest.New(t)
		u.Set(unit, host.Unit{Load: "loaded", Active: "inactive"})
		h.Units = failingStart{u, unit, "activating", sub}
		r := resource(&h, &agentv1.Service{Name: unit, Running: true})
		if err := r.Apply(t.Context()); err != nil {
			t.Errorf("%s: got %v, want no error", sub, err)
		}
		if d, err := r.Check(t.Context()); err != nil || !d.Empty() {
			t.Errorf("%s: got %q, %v, want no difference", sub, d.Diff, err)
		}
	}
}

// The unit only groups other units, its parts. If a part fails to start, Apply fails, and a retry restarts only that part.
func TestFailedPartFailsTheStartAndIsRetriedAlone(t *testing.T) {
	const part = "zookeeper@a.service"
	h, _, u := hosttest.New(t)
	u.SetDetail(unit, host.Detail{Unit: host.Unit{Load: "loaded", Active: "inactive"}, Parts: []string{part}, Wants: []string{part}})
	u.Set(part, host.Unit{Load: "loaded", Active: "inactive"})
	h.Units = failingStart{u, part, "failed", "failed"}
	r := resource(&h, &agentv1.Service{Name: unit, Running: true})
	for range 2 {
		if d, err := r.Check(t.Context()); err != nil || d.Empty() {
			t.Errorf("got %q, %v, want a difference", d.Diff, err)
		}
		if f, ok := errors.AsType[*converge.Failure](r.Apply(t.Context())); !ok || f.Kind != agentv1.FailureKind_FAILURE_KIND_UNIT {
			t.Errorf("got %v, want a failed unit", f)
		}
	}
	if got, want := u.Log(), []string{"start " + unit, "restart " + part, "restart " + part}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// generatorUnits is a fake systemd in which a daemon-reload redefines the unit, as a generator would.
type generatorUnits struct {
	*hosttest.Units
	reloaded host.Detail
}

func (g generatorUnits) DaemonReload(ctx context.Context) error {
	g.SetDetail(unit, g.reloaded)
	return g.Units.DaemonReload(ctx)
}

// A wrapper unit only groups other units, its parts. It gets a daemon-reload before its restart, so that it has the parts that a boot
// would give it.
func TestUnitIsStartedAsABootWouldStartIt(t *testing.T) {
	const part = "zookeeper@a.service"
	parts := []string{part}
	wrapper := host.Unit{Load: "loaded", Active: "active", Sub: "exited", Oneshot: true, Remains: true}
	plain := host.Unit{Load: "loaded", Active: "active"}
	script := host.Detail{Unit: host.Unit{Load: "loaded", Active: "active", Sub: "running", Remains: true}, Populated: true}
	for name, c := range map[string]struct {
		before, after host.Detail
		part          string
		want          []string
	}{
		"new part": {
			host.Detail{Unit: wrapper}, host.Detail{Unit: wrapper, Parts: parts, Wants: parts}, "inactive",
			[]string{"daemon-reload", "restart " + unit, "restart " + part},
		},
		"dropped part": {
			host.Detail{Unit: wrapper, Parts: parts, Wants: parts}, host.Detail{Unit: wrapper, Parts: parts}, "active",
			[]string{"daemon-reload", "stop " + part, "restart " + unit},
		},
		"manual part": {
			host.Detail{Unit: wrapper, Parts: parts}, host.Detail{Unit: wrapper, Parts: parts}, "active",
			[]string{"daemon-reload", "restart " + unit},
		},
		"SysV script": {script, script, "inactive", []string{"restart " + unit}},
		"stale unit":  {host.Detail{Unit: plain, Stale: true}, host.Detail{Unit: plain}, "inactive", []string{"daemon-reload", "restart " + unit}},
	} {
		h, _, u := hosttest.New(t)
		u.SetDetail(unit, c.before)
		u.Set(part, host.Unit{Load: "loaded", Active: c.part})
		h.Units = generatorUnits{u, c.after}
		err := resource(&h, &agentv1.Service{Name: unit, Running: true, RestartOn: []string{"/etc/a.conf"}}).Apply(t.Context())
		if got := u.Log(); err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %q, %v, want %q", name, got, err, c.want)
		}
	}
}
