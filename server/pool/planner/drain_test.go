package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/attention"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// newTurnScene returns a test scene whose pool has released its first generation to all machines.
func newTurnScene(size uint32, change func(*provisionrv1.PoolSpec)) *scene {
	s := newScene(size, func(p *provisionrv1.Pool) {
		p.Rollout = &provisionrv1.Rollout{Settled: 1, Members: size}
		change(p.Spec)
	})
	s.view.Presence["m-web-1"] = planner.Presence{Connected: true}
	return s
}

// A machine that is removed drains until DNS caches have expired (30 s) and its draining workflows and beforeLeaving command have ended
// or timed out (5 minutes).
//
// Safeguard: A serving machine leaves the shared names and waits for clients before it is deleted.
func TestMachinesLeaveTheirWork(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	draining := func(since time.Duration) func(*provisionrv1.Machine) {
		return func(m *provisionrv1.Machine) {
			m.Status.ProvenGeneration = 1
			m.Status.Reason, m.Status.Since = "the pool was scaled to 0", timestamppb.New(now.Add(-since))
		}
	}
	named := func(s *provisionrv1.PoolSpec) { s.Aliases = []string{"www"} }
	command := func(s *provisionrv1.PoolSpec) {
		s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"/usr/local/bin/leave"}}
	}
	worker := func(s *provisionrv1.PoolSpec) { s.Jobs, s.Roles = &provisionrv1.Jobs{}, []string{"build"} }
	none := func(*provisionrv1.PoolSpec) {}
	// withWorkflow returns a scene with a draining workflow whose run is in the given state. Its pool opts out of mustDrain.
	withWorkflow := func(run string, since time.Duration) *scene {
		s := newTurnScene(0, func(s *provisionrv1.PoolSpec) { s.Rollout = &provisionrv1.RolloutPolicy{MustDrain: new(false)} })
		s.tx.Put(&provisionrv1.Workflow{
			Metadata: &provisionrv1.Metadata{Name: "move"},
			Spec:     &provisionrv1.WorkflowSpec{Triggers: []*provisionrv1.WorkflowTrigger{{Event: "MachineDraining"}}},
		})
		s.tx.Put(&provisionrv1.WorkflowRun{
			Metadata: &provisionrv1.Metadata{Name: "move-1"}, Workflow: "move", State: run, Key: state.LeavingKey("m-web-1", now.Add(-since)), Ended: timestamppb.New(now),
		})
		return s
	}
	resumed := newTurnScene(0, command)
	resumed.tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: version.Current.Level, LastRecovery: &provisionrv1.Recovery{Ended: timestamppb.New(now)}})
	const drains = provisionrv1.Phase_PHASE_DRAINING
	// The pool has size 0, so web-1 must go. want is the planned actions: "leave" runs beforeLeaving, and "survey" asks workers whether
	// they are busy.
	for name, tt := range map[string]struct {
		scene *scene
		want  []string
	}{
		"leaves its pool's name": {newTurnScene(0, none).machine(1, readyPhase, nil), []string{"move m-web-1 to draining: the pool was scaled to 0"}},
		"silent, but it serves": {newTurnScene(0, none).machine(1, provisionrv1.Phase_PHASE_UNREACHABLE, func(m *provisionrv1.Machine) { m.Status.StillServes = true }),
			[]string{"move m-web-1 to draining: the pool was scaled to 0"}},
		// A role gives workers a shared DNS name, so the machine waits for DNS caches.
		"a worker has a role": {newTurnScene(0, worker).machine(1, drains, draining(29*time.Second)), []string{"survey web"}},
		"it serves nobody":    {newTurnScene(0, none).machine(1, provisionrv1.Phase_PHASE_DEGRADED, nil), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
		"DNS still cached":    {newTurnScene(0, named).machine(1, drains, draining(29*time.Second)), nil},
		"DNS caches expired":  {newTurnScene(0, named).machine(1, drains, draining(30*time.Second)), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
		// A failed workflow delays the deletion until the timeout.
		"workflow has failed": {withWorkflow("failed", time.Minute).machine(1, drains, draining(time.Minute)), nil},
		"workflow succeeded":  {withWorkflow("succeeded", time.Minute).machine(1, drains, draining(time.Minute)), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
		"workflow timed out":  {withWorkflow("failed", 6*time.Minute).machine(1, drains, draining(6*time.Minute)), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
		"runs its command":    {newTurnScene(0, command).machine(1, drains, draining(time.Minute)), []string{"leave m-web-1"}},
		"command is over":     {withBeforeLeavingEnded(newTurnScene(0, command), now).machine(1, drains, draining(time.Minute)), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
		"restored in a drain": {resumed.machine(1, drains, draining(6*time.Minute)), []string{"leave m-web-1"}},
		"command never ends":  {newTurnScene(0, command).machine(1, drains, draining(6*time.Minute)), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := tt.scene.plan(t, now); !slices.Equal(got, tt.want) {
				t.Errorf("planned %q, want %q", got, tt.want)
			}
		})
	}
}

// Safeguard: By default, a machine that has served stays until its draining workflows have succeeded.
func TestMustDrain(t *testing.T) {
	now := epoch.Add(time.Hour)
	for name, tt := range map[string]struct {
		size   uint32 // of the pool: 0 removes web-1, and 1 replaces it
		phase  provisionrv1.Phase
		proven uint64 // the machine's last verified generation, or 0 if it has never served
		run    string // the state of the draining workflow's run
		want   string // a part of the planned action
	}{
		"removed while degraded":    {0, provisionrv1.Phase_PHASE_DEGRADED, 1, "failed", "to draining"},
		"removed while converging":  {0, provisionrv1.Phase_PHASE_CONVERGING, 1, "failed", "to draining"},
		"removed while unreachable": {0, provisionrv1.Phase_PHASE_UNREACHABLE, 1, "failed", "to draining"},
		"replaced while degraded":   {1, provisionrv1.Phase_PHASE_DEGRADED, 1, "failed", "to draining"},
		"never served":              {0, provisionrv1.Phase_PHASE_CONVERGING, 0, "failed", "to terminating"},
		"long after leaveWithin":    {0, provisionrv1.Phase_PHASE_DRAINING, 1, "failed", "to draining"},
		"after its workflow":        {0, provisionrv1.Phase_PHASE_DRAINING, 1, "succeeded", "to terminating"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTurnScene(tt.size, func(*provisionrv1.PoolSpec) {})
			s.tx.Put(&provisionrv1.Workflow{
				Metadata: &provisionrv1.Metadata{Name: "move"},
				Spec:     &provisionrv1.WorkflowSpec{Triggers: []*provisionrv1.WorkflowTrigger{{Event: "MachineDraining"}}},
			})
			s.tx.Put(&provisionrv1.WorkflowRun{Metadata: &provisionrv1.Metadata{Name: "move-1"}, Workflow: "move", State: tt.run, Key: state.LeavingKey("m-web-1", epoch), Ended: timestamppb.New(now)})
			s.machine(1, tt.phase, func(m *provisionrv1.Machine) { m.Status.ProvenGeneration, m.Status.Replace = tt.proven, "requested" })
			if got := strings.Join(s.plan(t, now), "\n"); !strings.Contains(got, tt.want) || tt.run == "failed" && tt.proven > 0 && strings.Contains(got, "to terminating") {
				t.Errorf("planned %q, want %q", got, tt.want)
			}
			message := poolview.Of(s.view.Snapshot, s.view.Snapshot.Pool("web")).Status().GetMessage()
			if strings.Contains(message, "provisionr workflow show move-1") != (name == "long after leaveWithin") {
				t.Errorf("the pool's status is %q, want it to name the run exactly when the machine waits for it", message)
			}
		})
	}
}

// Once leaveWithin has passed, status asks for a person, unless the workflow is still running on a machine that it can reach.
func TestStuckDrainAsksForAPerson(t *testing.T) {
	for name, tt := range map[string]struct {
		run             string
		after           time.Duration
		connected, asks bool
	}{
		"a long run":             {run: "running", after: time.Hour, connected: true},
		"a dead machine":         {run: "running", after: time.Hour, asks: true},
		"a failed run":           {run: "failed", after: time.Hour, connected: true, asks: true},
		"a paused run":           {run: "paused", after: time.Hour, connected: true, asks: true},
		"within the usual time":  {run: "paused", after: time.Minute},
		"a run that just failed": {run: "failed", after: time.Minute, connected: true, asks: true},
	} {
		s := newTurnScene(0, func(*provisionrv1.PoolSpec) {}).machine(1, provisionrv1.Phase_PHASE_DRAINING, nil)
		triggers := []*provisionrv1.WorkflowTrigger{{Event: "MachineDraining"}}
		s.tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "move"}, Spec: &provisionrv1.WorkflowSpec{Triggers: triggers}})
		run := &provisionrv1.WorkflowRun{Metadata: &provisionrv1.Metadata{Name: "move-1"}, Workflow: "move", State: tt.run, Key: state.LeavingKey("m-web-1", epoch)}
		if tt.run == "failed" {
			run.Ended = timestamppb.New(epoch)
		}
		s.tx.Put(run)
		s.view.Presence["m-web-1"] = planner.Presence{Connected: tt.connected}
		now := epoch.Add(tt.after)
		failure := s.status(t, now).GetFailure()
		m := state.ShallowCopy(s.view.Snapshot.Machine("m-web-1"))
		m.Status = &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_DRAINING, Failure: failure}
		concerns := attention.InPool(s.view.Snapshot.Pool("web"), nil, []*provisionrv1.Machine{m}, now)
		if asks := len(concerns) == 1 && concerns[0].Command == "provisionr delete machine m-web-1"; asks != tt.asks {
			t.Errorf("%s: status shows %v, want it to ask for a person: %t", name, concerns, tt.asks)
		}
	}
}

// Until beforeLeaving has ended, a machine that was seen idle may take another job.
func TestIdleCountsOnlyAfterBeforeLeaving(t *testing.T) {
	cordoned := epoch.Add(time.Minute)
	now := cordoned.Add(2 * time.Second)
	for after, want := range map[time.Duration]bool{-time.Second: false, time.Second: true} {
		s := newTurnScene(0, func(s *provisionrv1.PoolSpec) {
			s.Jobs, s.Rollout = &provisionrv1.Jobs{}, &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"cordon"}}
		})
		withBeforeLeavingEnded(s, cordoned).machine(1, provisionrv1.Phase_PHASE_DRAINING, func(m *provisionrv1.Machine) { m.Status.ProvenGeneration = 1 })
		s.view.Surveys["web"] = planner.JobSurvey{Started: cordoned.Add(after), Ended: now, Idle: map[string]bool{"m-web-1": true}}
		if got := strings.Join(s.plan(t, now), "\n"); strings.Contains(got, "to terminating") != want {
			t.Errorf("idle %s after the command: planned %q, want a deletion: %t", after, got, want)
		}
	}
}

func withBeforeLeavingEnded(s *scene, at time.Time) *scene {
	s.view.Machine("m-web-1").Left = at
	return s
}

func TestReplacementThatDoesNotComeUpHaltsARollout(t *testing.T) {
	s := newTurnScene(1, func(s *provisionrv1.PoolSpec) { s.Safety.MaxSurge = new(uint32(1)) }).
		machine(1, readyPhase, func(m *provisionrv1.Machine) { m.Status.Replace, m.Status.ProvenGeneration = "requested", 0 }).
		replacement(1, provisionrv1.Phase_PHASE_BOOTING, nil)
	s.view.Machine("m-web-1-replacement").BehindSince = epoch
	if got := s.plan(t, epoch.Add(time.Hour)); len(got) != 1 || got[0] != "steer web: halt: web-1 was not proven within 10m0s" {
		t.Errorf("got %q, want a halt because web-1 missed the deadline", got)
	}
}
