package reconcile_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// fleet is a test fixture with a worker pool named ci and fake agents. The test sets the exit codes of the commands "busy" and "done",
// where 0 means yes.
type fleet struct {
	*world
	t      *testing.T
	leader *reconciletest.Server
	// exits holds exit codes by machine id and command; the default is 1. The key "queue" holds that command's output.
	exits sync.Map
}

func inFleet(t *testing.T, size uint32, spec func(*provisionrv1.PoolSpec), test func(context.Context, *fleet)) {
	inWorld(t, func(ctx context.Context, w *world) {
		f := &fleet{world: w, t: t}
		w.Loop = func(c *reconcile.Config) { c.Agents = f }
		f.leader = w.Start(ctx, nil)
		w.Pool("ci", size, withJobs, spec)
		w.Until("the pool is ready", w.Ready("ci", int(size)))
		test(ctx, f)
	})
}

func withJobs(s *provisionrv1.PoolSpec) {
	s.Jobs = &provisionrv1.Jobs{Busy: []string{"busy"}, Done: []string{"done"}, Every: durationpb.New(10 * time.Second)}
}

func (f *fleet) Ask(_ context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	if connected, _ := f.Connected(); !connected[id] {
		return nil, errors.New("not connected")
	}
	if ask.GetTask() != nil { // A job arrives just before beforeLeaving takes effect.
		time.Sleep(21 * time.Second)
		f.exits.Store(id+"busy", 0)
		return &agentv1.Answer{}, nil
	}
	command, outcome := ask.GetExamine().GetChecks()[0].GetCommand()[0], &agentv1.CheckOutcome{Exit: 1}
	if exit, ok := f.exits.Load(id + command); ok {
		outcome.Holds, outcome.Exit = exit == 0, int32(exit.(int))
	} else if output, ok := f.exits.Load(command); ok {
		outcome = &agentv1.CheckOutcome{Holds: true, Found: output.(string)}
	}
	return &agentv1.Answer{Kind: &agentv1.Answer_Examination{Examination: &agentv1.Examination{Outcomes: []*agentv1.CheckOutcome{outcome}}}}, nil
}

// setExitCode sets the exit code of a command on a slot's machine, and returns the machine's id.
func (f *fleet) setExitCode(slot, command string, exit int) string {
	id := f.Read().MachineNamed(slot).GetMetadata().GetName()
	f.exits.Store(id+command, exit)
	return id
}

func (f *fleet) deleted(id string) func(*state.Snapshot) bool {
	return func(*state.Snapshot) bool {
		return !slices.ContainsFunc(f.instances(), func(i reconciletest.Instance) bool { return i.MachineID == id })
	}
}

// survives lets five virtual minutes pass. The machine must then still exist, and the pool's outlook (the status lines that say what
// happens next) must contain text.
func (f *fleet) survives(id, text string) {
	f.t.Helper()
	time.Sleep(5 * time.Minute)
	if f.deleted(id)(nil) {
		f.t.Fatalf("%s was deleted:\n%s", id, f.Describe())
	}
	if got := strings.Join(poolview.Of(f.Read(), f.Read().Pool("ci")).Status().GetOutlook(), "\n"); !strings.Contains(got, text) {
		f.t.Errorf("the outlook lacks %q:\n%s", text, got)
	}
}

// Safeguard: A machine that has to leave finishes its job first.
func TestBusyMachineFinishesItsJob(t *testing.T) {
	minute := durationpb.New(time.Minute)
	for name, change := range map[string]func(*provisionrv1.PoolSpec){
		"scaled away":    func(s *provisionrv1.PoolSpec) { s.Size = 0 },
		"new system":     func(s *provisionrv1.PoolSpec) { s.Os.Release = "13" },
		"too old":        func(s *provisionrv1.PoolSpec) { s.MachineTtl = minute },
		"too old, surge": func(s *provisionrv1.PoolSpec) { s.MachineTtl, s.Safety.MaxSurge = minute, new(uint32(1)) },
		"pool expired":   func(s *provisionrv1.PoolSpec) { s.Ttl = minute },
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 1, withJobs, func(ctx context.Context, f *fleet) {
				id := f.setExitCode("ci-1", "busy", 0) // No survey has seen this job yet.
				f.Pool("ci", 1, withJobs, change)
				f.survives(id, "ci-1 is deleted when its job ends")
				f.leader.Kill()
				f.Start(ctx, nil)
				// An unexpected exit code leaves the job's state unknown, so the machine must stay.
				f.exits.Store(id+"busy", 127)
				f.survives(id, "jobs.busy must exit with 0 or 1")
				f.exits.Store(id+"busy", 1)
				f.Until("the idle machine is deleted", f.deleted(id))
			})
		})
	}
}

// Safeguard: A leaving machine is deleted only if it is seen idle after beforeLeaving.
func TestJobThatArrivesWhileLeaving(t *testing.T) {
	spec := func(s *provisionrv1.PoolSpec) {
		s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"cordon"}}
		s.Jobs.Every, s.Jobs.FinishWithin = durationpb.New(time.Second), durationpb.New(6*time.Minute)
	}
	inFleet(t, 1, spec, func(_ context.Context, f *fleet) {
		id := f.setExitCode("ci-1", "busy", 1)
		f.Pool("ci", 0, withJobs, spec)
		f.survives(id, "when its job ends, or at")
		f.Until("finishWithin has ended the wait", f.deleted(id))
		if f.events("JobInterrupted") != 1 {
			t.Error("no warning says that a job was interrupted")
		}
	})
}

func TestDeadMachineStopsDraining(t *testing.T) {
	inFleet(t, 1, withJobs, func(_ context.Context, f *fleet) {
		id := f.setExitCode("ci-1", "busy", 0)
		f.Pool("ci", 0, withJobs)
		f.survives(id, "1 busy")
		f.cloud.Change(id, func(*providertest.Instance) bool { return true })
		f.Until("its record is closed", f.Ready("ci", 0))
	})
}

// A changed file requires restarting the service. A busy machine gets no permission (turn) for that until its job ends.
func TestRestartWaitsForTheJob(t *testing.T) {
	inFleet(t, 1, withJobs, func(_ context.Context, f *fleet) {
		id := f.setExitCode("ci-1", "busy", 0)
		f.survives(id, "1 busy")
		f.Pool("ci", 1, withJobs, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/a"}} })
		f.survives(id, "1 busy")
		if status := poolview.Of(f.Read(), f.Read().Pool("ci")).Status(); f.events("TurnBegun") > 0 || status.GetBehind() != 1 {
			t.Errorf("the busy machine did not wait: %v", status)
		}
		f.setExitCode("ci-1", "busy", 1)
		f.Until("it has restarted", func(*state.Snapshot) bool { return f.events("TurnEnded") == 1 })
	})
}

// Safeguard: A machine for which jobs.done holds is replaced only once it is idle.
func TestSpentMachineIsReplaced(t *testing.T) {
	noTurns := func(s *provisionrv1.PoolSpec) { s.Safety.MaxUnavailable = new(uint32) }
	inFleet(t, 2, noTurns, func(_ context.Context, f *fleet) {
		working := f.setExitCode("ci-1", "busy", 0)
		f.setExitCode("ci-1", "done", 0)
		f.Until("the spent machine is deleted", f.deleted(f.setExitCode("ci-2", "done", 0)))
		f.survives(working, "1 busy, 1 idle")
	})
}

// Safeguard: An event warns before a pool expires.
func TestPoolExpires(t *testing.T) {
	for name, jobs := range map[string]func(*provisionrv1.PoolSpec){"jobs": withJobs, "no jobs": func(s *provisionrv1.PoolSpec) { s.Jobs = nil }} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, 1, jobs, func(_ context.Context, f *fleet) {
				f.Pool("ci", 1, jobs, func(s *provisionrv1.PoolSpec) { s.Ttl = durationpb.New(4 * time.Minute) })
				if took := f.Until("the pool is gone", f.Empty("ci")); took.Truncate(time.Minute) != 4*time.Minute || f.events("PoolExpiring") != 1 {
					t.Errorf("gone after %s and %d warnings, want 4m and 1", took, f.events("PoolExpiring"))
				}
			})
		})
	}
}

// Safeguard: A pool shrinks only after shrinkAfter, and never while the demand is unknown.
func TestSizeFollowsDemand(t *testing.T) {
	spec := func(s *provisionrv1.PoolSpec) {
		s.Scaling = &provisionrv1.Scaling{
			Min: 1, Max: 3, Every: durationpb.New(10 * time.Second), ShrinkAfter: durationpb.New(2 * time.Minute), Demand: &provisionrv1.Demand{Command: []string{"queue"}},
		}
	}
	inFleet(t, 1, spec, func(ctx context.Context, f *fleet) {
		f.exits.Store("queue", "50")
		f.Until("the pool is at its maximum", f.Ready("ci", 3))
		working := f.setExitCode("ci-3", "busy", 0)
		f.exits.Store("queue", "no connection")
		f.survives(f.setExitCode("ci-2", "busy", 1), "the demand is unknown since")
		f.leader.Kill()
		f.exits.Store("queue", "0")
		f.Start(ctx, nil)
		if took := f.Until("the pool has shrunk", f.Ready("ci", 1)); took < 2*time.Minute {
			t.Errorf("a new leader shrank the pool after %s", took)
		}
		f.survives(working, "needs 1: demand 0, 1 busy")
	})
}
