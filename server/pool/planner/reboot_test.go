package planner_test

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	readyPhase  = provisionrv1.Phase_PHASE_READY
	proofPasses = provisionrv1.ProofState_PROOF_STATE_PROVEN
)

// needsReboot makes a machine report that it needs a reboot.
func needsReboot(m *provisionrv1.Machine) {
	m.Status.Agent.BootId = "b1"
	m.Status.Facts = &provisionrv1.Facts{RebootRequired: "a new kernel"}
}

func coordinated(p *provisionrv1.Pool) {
	p.Spec.OsPolicy = &provisionrv1.OsPolicy{Reboot: "coordinated"}
}

// With the coordinated policy, machines that need a reboot get it one at a time, within maxUnavailable, and at most once a day.
func TestPlanReboots(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	// booting gives a machine an open reboot request. Both times are relative to now.
	booting := func(since, deadline time.Duration) func(*provisionrv1.Machine) {
		return func(m *provisionrv1.Machine) {
			needsReboot(m)
			m.Status.Reboot = &provisionrv1.Reboot{
				BootId: "b1", Reason: "a new kernel", Since: timestamppb.New(now.Add(since)), Deadline: timestamppb.New(now.Add(deadline)),
			}
		}
	}
	// lastRebooted records an earlier request to end the given boot. The current boot ID is b1, so b0 means that the reboot happened.
	lastRebooted := func(boot string, since time.Duration) func(*provisionrv1.Machine) {
		return func(m *provisionrv1.Machine) {
			needsReboot(m)
			m.Status.LastReboot = &provisionrv1.Reboot{BootId: boot, Since: timestamppb.New(now.Add(since)), Deadline: timestamppb.New(now.Add(since + 10*time.Minute))}
		}
	}
	inTurn := func(m *provisionrv1.Machine) {
		m.Status.Agent.DesiredHash, m.Status.Turn = "old", &provisionrv1.Turn{Since: timestamppb.New(now), Deadline: timestamppb.New(now.Add(time.Minute))}
	}
	twoMachines := func(pool func(*provisionrv1.Pool), first, second func(*provisionrv1.Machine)) *scene {
		return newScene(2, pool).proof(1, 1, proofPasses).proof(2, 2, proofPasses).machine(1, readyPhase, first).machine(2, readyPhase, second)
	}
	for name, tt := range map[string]struct {
		scene *scene
		want  []string
	}{
		"not asked for":         {twoMachines(nil, needsReboot, needsReboot), nil},
		"the lowest one first":  {twoMachines(coordinated, needsReboot, needsReboot), []string{"begin turn of m-web-1: reboot: a new kernel"}},
		"the one that needs it": {twoMachines(coordinated, nil, needsReboot), []string{"begin turn of m-web-2: reboot: a new kernel"}},
		"one at a time":         {twoMachines(coordinated, booting(-time.Second, time.Minute), needsReboot), nil},
		// The leader repeats a request that has had no effect, once the machine has drained.
		"asked again": {twoMachines(coordinated, booting(-40*time.Second, time.Minute), needsReboot), []string{"reboot m-web-1: a new kernel"}},
		"not in time": {twoMachines(coordinated, booting(-11*time.Minute, -time.Second), needsReboot), []string{
			"move m-web-1 to degraded: it did not reboot by 2026-01-01T00:09:59Z",
		}},
		"an overdue one stays degraded": {
			newScene(2, coordinated).proof(1, 1, proofPasses).proof(2, 2, proofPasses).
				machine(1, provisionrv1.Phase_PHASE_DEGRADED, lastRebooted("b1", -time.Hour)).machine(2, readyPhase, needsReboot),
			[]string{"say ChangeHeld: a change waits: web-1 does not serve (it did not reboot by 2025-12-31T23:20:00Z), and safety.maxUnavailable is 1"},
		},
		"it has booted not long ago": {twoMachines(coordinated, lastRebooted("b0", -time.Hour), nil), nil},
		"it has booted the day before": {
			twoMachines(coordinated, lastRebooted("b0", -25*time.Hour), nil), []string{"begin turn of m-web-1: reboot: a new kernel"},
		},
		"the budget is used up": {
			newScene(2, coordinated).proof(1, 1, proofPasses).machine(1, readyPhase, needsReboot).
				machine(2, provisionrv1.Phase_PHASE_CONVERGING, func(m *provisionrv1.Machine) { m.Status.ProvenGeneration = 1 }), nil,
		},
		// web-2 is applying a change, which uses up the default maxUnavailable of 1.
		"another converges": {twoMachines(coordinated, needsReboot, inTurn), nil},
		"a higher budget": {twoMachines(func(p *provisionrv1.Pool) {
			coordinated(p)
			p.Spec.Safety.MaxUnavailable = new(uint32)
			*p.Spec.Safety.MaxUnavailable = 2
		}, needsReboot, inTurn), []string{"begin turn of m-web-1: reboot: a new kernel"}},
		"no budget at all": {twoMachines(func(p *provisionrv1.Pool) {
			coordinated(p)
			p.Spec.Safety.MaxUnavailable = new(uint32)
		}, needsReboot, nil), []string{"say ChangeHeld: a change waits: safety.maxUnavailable is 0: nothing that works is interrupted"}},
	} {
		t.Run(name, func(t *testing.T) {
			if got := tt.scene.decisions(t, now); !slices.Equal(got, tt.want) {
				t.Errorf("planned %q, want %q", got, tt.want)
			}
		})
	}
}

func TestRebootRequestIsRepeatedAfterAnInterval(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	s := newScene(1, coordinated).proof(1, 1, proofPasses).machine(1, readyPhase, func(m *provisionrv1.Machine) {
		needsReboot(m)
		m.Status.Reboot = &provisionrv1.Reboot{BootId: "b1", Since: timestamppb.New(now.Add(-time.Minute)), Deadline: timestamppb.New(now.Add(time.Minute))}
	})
	s.view.Machine("m-web-1").RebootAsked = now.Add(-10 * time.Second)
	if got := s.plan(t, now); got != nil {
		t.Errorf("asked again after ten seconds: %q", got)
	}
	if got := s.plan(t, now.Add(25*time.Second)); len(got) != 1 {
		t.Errorf("after half a minute: got %q, want one repeated request", got)
	}
}
