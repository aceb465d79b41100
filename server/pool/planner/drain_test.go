package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// newTurnScene returns a test scene whose feature level supports turns, the permissions that machines need to interrupt their services.
func newTurnScene(size uint32, change func(*provisionrv1.PoolSpec)) *scene {
	s := newScene(size, func(p *provisionrv1.Pool) {
		p.Rollout = &provisionrv1.Rollout{Settled: 1, Members: size}
		change(p.Spec)
	})
	s.tx.PutCluster(&provisionrv1.Cluster{Id: "c", FeatureLevel: state.LevelProven})
	s.view.Presence["m-web-1"] = planner.Presence{Connected: true}
	return s
}

// A machine that is removed drains until DNS caches have expired (30 s) and its draining workflows and beforeLeaving command have ended
// or timed out (5 minutes).
//
// Safeguard: A serving machine leaves the shared names and waits for clients before it is deleted.
func TestMachinesLeaveTheirWork(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	served := func(m *provisionrv1.Machine) {
		hash := "h"
		m.Status.ProvenGeneration, m.Status.Agent.ProvenHash, m.Status.Agent.TakesTurns = 1, &hash, true
	}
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
	// withWorkflow returns a scene with a draining workflow whose run is in the given state.
	withWorkflow := func(run string, since time.Duration) *scene {
		s := newTurnScene(0, none)
		s.tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "move"}, Spec: &provisionrv1.WorkflowSpec{Triggers: []*provisionrv1.WorkflowTrigger{{Event: state.Draining}}}})
		s.tx.Put(&provisionrv1.WorkflowRun{
			Metadata: &provisionrv1.Metadata{Name: "move-1"}, Workflow: "move", State: run, Key: state.LeavingKey("m-web-1", now.Add(-since)), Ended: timestamppb.New(now),
		})
		return s
	}
	resumed := newTurnScene(0, command)
	resumed.tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: state.LevelLosses, LastRecovery: &provisionrv1.Recovery{Ended: timestamppb.New(now)}})
	const drains = provisionrv1.Phase_PHASE_DRAINING
	// The pool has size 0, so web-1 must go. want is the planned actions: "leave" runs beforeLeaving, and "survey" asks workers whether
	// they are busy.
	for name, tt := range map[string]struct {
		scene *scene
		want  []string
	}{
		"leaves its pool's name": {newTurnScene(0, none).machine(1, readyPhase, served), []string{"move m-web-1 to draining: the pool was scaled to 0"}},
		"silent, but it serves": {newTurnScene(0, none).machine(1, provisionrv1.Phase_PHASE_UNREACHABLE, func(m *provisionrv1.Machine) { m.Status.StillServes = true }),
			[]string{"move m-web-1 to draining: the pool was scaled to 0"}},
		// A role gives workers a shared DNS name, so the machine waits for DNS caches.
		"a worker has a role": {newTurnScene(0, worker).machine(1, drains, draining(29*time.Second)), []string{"survey web"}},
		"it serves nobody":    {newTurnScene(0, none).machine(1, provisionrv1.Phase_PHASE_DEGRADED, served), []string{"move m-web-1 to terminating: the pool was scaled to 0"}},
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

// Safeguard: With mustDrain, a machine that has served stays until its draining workflows have succeeded.
func TestMustDrain(t *testing.T) {
	now := epoch.Add(time.Hour)
	for name, tt := range map[string]struct {
		size   uint32 // of the pool: 0 removes web-1, and 1 replaces it
		phase  provisionrv1.Phase
		proven uint64 // the machine's last verified generation, or 0 if it has never served
		run    string // the state of the draining workflow's run
		want   string // a part of the planned action, or "" if the machine must wait
	}{
		"removed while degraded":    {0, provisionrv1.Phase_PHASE_DEGRADED, 1, "failed", "to draining"},
		"removed while converging":  {0, provisionrv1.Phase_PHASE_CONVERGING, 1, "failed", "to draining"},
		"removed while unreachable": {0, provisionrv1.Phase_PHASE_UNREACHABLE, 1, "failed", "to draining"},
		"replaced while degraded":   {1, provisionrv1.Phase_PHASE_DEGRADED, 1, "failed", "to draining"},
		"never served":              {0, provisionrv1.Phase_PHASE_CONVERGING, 0, "failed", "to terminating"},
		"long after leaveWithin":    {0, provisionrv1.Phase_PHASE_DRAINING, 1, "failed", ""},
		"after its workflow":        {0, provisionrv1.Phase_PHASE_DRAINING, 1, "succeeded", "to terminating"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTurnScene(tt.size, func(s *provisionrv1.PoolSpec) { s.Rollout = &provisionrv1.RolloutPolicy{MustDrain: new(true)} })
			s.tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "move"}, Spec: &provisionrv1.WorkflowSpec{Triggers: []*provisionrv1.WorkflowTrigger{{Event: state.Draining}}}})
			s.tx.Put(&provisionrv1.WorkflowRun{Metadata: &provisionrv1.Metadata{Name: "move-1"}, Workflow: "move", State: tt.run, Key: state.LeavingKey("m-web-1", epoch), Ended: timestamppb.New(now)})
			s.machine(1, tt.phase, func(m *provisionrv1.Machine) { m.Status.ProvenGeneration, m.Status.Replace = tt.proven, "requested" })
			if got := strings.Join(s.plan(t, now), "\n"); !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
				t.Errorf("planned %q, want %q", got, tt.want)
			}
			message := poolview.Of(s.view.Snapshot, s.view.Snapshot.Pool("web")).Status().GetMessage()
			if strings.Contains(message, "provisionr workflow show move-1") != (tt.want == "") {
				t.Errorf("the pool's status is %q, want it to name the run exactly when the machine waits for it", message)
			}
		})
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

// Old agents that do not support turns are upgraded one at a time.
//
// Safeguard: The automatic upgrade of a pool's agents stops at one that does not come back upgraded.
func TestAgentsLearnTurns(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	agent := func(turns bool) func(*provisionrv1.Machine) {
		return func(m *provisionrv1.Machine) {
			hash := "h"
			m.Status.ProvenGeneration, m.Status.Agent.ProvenHash, m.Status.Agent.TakesTurns = 1, &hash, turns
		}
	}
	planTwoOldAgents := func(upgraded time.Duration) []string {
		s := newTurnScene(2, func(*provisionrv1.PoolSpec) {}).machine(1, readyPhase, agent(false)).machine(2, readyPhase, agent(false)).
			proof(1, 1, proofPasses).proof(2, 2, proofPasses).proof(1, 2, proofPasses).proof(2, 1, proofPasses)
		s.tx.Put(&provisionrv1.Revision{Pool: "web", Generation: 1, Proven: true})
		s.view.AgentProgram = func(string) []byte { return []byte{1} }
		if upgraded > 0 {
			s.view.Machine("m-web-1").Upgraded = now.Add(-upgraded)
		}
		return s.plan(t, now)
	}
	if got := planTwoOldAgents(0); !slices.Equal(got, []string{"upgrade agent m-web-1"}) {
		t.Errorf("at first: got %q, want an upgrade of web-1", got)
	}
	if got := planTwoOldAgents(time.Minute); len(got) != 0 {
		t.Errorf("a minute after the request: got %q, want no actions", got)
	}
	if got := planTwoOldAgents(4 * time.Minute); len(got) != 1 || got[0][:17] != "say AgentOutdated" {
		t.Errorf("after the grace period: got %q, want only the warning AgentOutdated", got)
	}
}

func TestReplacementThatDoesNotComeUpHaltsARollout(t *testing.T) {
	s := newTurnScene(1, func(s *provisionrv1.PoolSpec) { s.Safety.MaxSurge = new(uint32(1)) }).
		machine(1, readyPhase, func(m *provisionrv1.Machine) { m.Status.Replace = "requested" }).
		replacement(1, provisionrv1.Phase_PHASE_BOOTING, nil)
	s.view.Machine("m-web-1-replacement").BehindSince = epoch
	if got := s.plan(t, epoch.Add(time.Hour)); len(got) != 1 || got[0] != "steer web: halt: web-1 was not proven within 10m0s" {
		t.Errorf("got %q, want a halt because web-1 missed the deadline", got)
	}
}
