package planner_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
)

// newUpgradeScene returns a scene in which the servers have an agent to upgrade to.
func newUpgradeScene(size uint32) *scene {
	s := newTurnScene(size, func(p *provisionrv1.PoolSpec) { p.Checks = []*provisionrv1.Check{{Name: "unknown-to-old-agents"}} })
	s.view.AgentProgram = func(string) []byte { return []byte("new") }
	return s
}

// ofFirstRelease gives a machine the agent of release 0.1.0, which runs a state that these servers do not compile.
func ofFirstRelease(m *provisionrv1.Machine) {
	m.Status.Agent = &provisionrv1.AgentStatus{Converged: true, DesiredHash: "cached", PoolGeneration: 1}
}

// status returns the status that the plan writes for web-1, or nil.
func (s *scene) status(t *testing.T, now time.Time) *raftlogv1.SetPhase {
	for _, a := range s.actions(t, now) {
		if a.Machine == "m-web-1" && a.Phase != nil {
			return a.Phase
		}
	}
	return nil
}

// The agent of web-1 is of the previous release, and is left alone. Those of web-2 and web-3 are older.
//
// Safeguard: Agents that are too old are upgraded one at a time, and the upgrade stops at one that does not come back upgraded.
func TestOldAgentsAreUpgradedOneAtATime(t *testing.T) {
	now := epoch.Add(10 * time.Minute)
	for name, tt := range map[string]struct {
		phase provisionrv1.Phase // of web-2
		// asked is when the agent of web-2 was told to upgrade. It has not been seen since.
		asked time.Time
		// want lists the machines that are told to upgrade, and the warning events about agents.
		want []string
	}{
		"the first that is too old": {phase: readyPhase, want: []string{"m-web-2"}},
		"one that drains":           {phase: provisionrv1.Phase_PHASE_DRAINING, want: []string{"m-web-2"}},
		"one is under way":          {phase: readyPhase, asked: now.Add(-time.Second)},
		"one has not come back":     {phase: provisionrv1.Phase_PHASE_UNREACHABLE, asked: now.Add(-time.Minute)},
		"one has failed":            {phase: readyPhase, asked: epoch, want: []string{"AgentOutdated"}},
	} {
		s := newUpgradeScene(3).
			machine(1, readyPhase, func(m *provisionrv1.Machine) { m.Status.Agent.Level = version.Previous.Level }).
			machine(2, tt.phase, ofFirstRelease).
			machine(3, readyPhase, func(m *provisionrv1.Machine) { m.Status.Agent.Level = version.Previous.Level - 1 })
		s.view.Presence["m-web-2"] = planner.Presence{Connected: true}
		if !tt.asked.IsZero() {
			s.silent(2, now).view.Machine("m-web-2").Upgraded = tt.asked
		}
		var got []string
		for _, a := range s.actions(t, now) {
			if a.Op == planner.UpgradeAgent {
				got = append(got, a.Machine)
			} else if strings.HasPrefix(a.Event.GetReason(), "Agent") {
				got = append(got, a.Event.GetReason())
			}
		}
		if diff := cmp.Diff(tt.want, got); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

// The old agent cannot prove the pool's check, and its firewall refuses web-2, which it has never heard of.
//
// Safeguard: A machine that waits for the upgrade of its agent stays in service, and returns to it after a disconnection.
func TestMachineServesUntilItsAgentIsUpgraded(t *testing.T) {
	for _, phase := range []provisionrv1.Phase{readyPhase, provisionrv1.Phase_PHASE_UNREACHABLE, provisionrv1.Phase_PHASE_CONVERGING} {
		s := newUpgradeScene(2).machine(1, phase, func(m *provisionrv1.Machine) {
			ofFirstRelease(m)
			m.Status.ProvenGeneration = 1
		}).proof(1, 1, proofPasses).machine(2, readyPhase, nil).proof(2, 1, provisionrv1.ProofState_PROOF_STATE_FAILED)
		got := s.status(t, epoch.Add(10*time.Minute))
		if got.GetTo() != readyPhase || !strings.Contains(got.GetFailure().GetCause(), "until the agent is upgraded") || len(got.GetWarnings()) > 0 {
			t.Errorf("%s: got %v, want a ready machine that says what it waits for", phase, got)
		}
	}
}

// Safeguard: A machine that was ready under release 0.1.0, which recorded no proven generation, is not taken for a new one.
func TestMachineOfTheFirstReleaseHasServed(t *testing.T) {
	s := newUpgradeScene(1).machine(1, readyPhase, func(m *provisionrv1.Machine) {
		ofFirstRelease(m)
		m.Status.ProvenGeneration = 0
	})
	if got := s.status(t, epoch); got.GetTo() != readyPhase || got.GetProvenGeneration() != 1 {
		t.Errorf("got %v, want generation 1 recorded as proven", got)
	}
}

// Safeguard: A starting machine does not miss its deadline because it waits for the upgrade of its agent.
func TestWaitForAnUpgradeFailsNoMachine(t *testing.T) {
	now := epoch.Add(time.Hour)
	s := newUpgradeScene(1).machine(1, provisionrv1.Phase_PHASE_CONVERGING, func(m *provisionrv1.Machine) {
		m.Status.Agent, m.Status.Deadline = &provisionrv1.AgentStatus{}, timestamppb.New(now)
	})
	if got := s.status(t, now); got.GetTo() != provisionrv1.Phase_PHASE_CONVERGING || !got.GetDeadline().AsTime().After(now) {
		t.Errorf("got %v, want a later deadline", got)
	}
}

func TestUpgradeThatCannotSucceedAsksForAPerson(t *testing.T) {
	for want, change := range map[string]func(*scene){
		"its upgrade has failed": func(s *scene) { s.view.Machine("m-web-1").Upgraded = epoch },
		"no newer one for amd64": func(s *scene) { s.view.AgentProgram = func(string) []byte { return nil } },
	} {
		s := newUpgradeScene(1).machine(1, readyPhase, ofFirstRelease).proof(1, 1, proofPasses)
		change(s)
		got := s.status(t, epoch.Add(planner.UpgradeGrace))
		asks := func(w *provisionrv1.Failure) bool {
			return strings.Contains(w.GetCause(), want) && w.GetCommand() != ""
		}
		if got.GetTo() != readyPhase || !slices.ContainsFunc(got.GetWarnings(), asks) {
			t.Errorf("got %v, want a ready machine with the warning %q", got, want)
		}
	}
}

func TestOnlyTheDefaultLockUpgradesAgentsOfThePreviousRelease(t *testing.T) {
	for lock, want := range map[string]bool{spec.DefaultLock: true, "auto": false, "": false} {
		s := newTurnScene(1, func(p *provisionrv1.PoolSpec) { p.PackageLock = lock }).
			machine(1, readyPhase, func(m *provisionrv1.Machine) { m.Status.Agent.Level = version.Previous.Level })
		s.view.AgentProgram = func(string) []byte { return []byte("new") }
		if got := s.plan(t, epoch); slices.Contains(got, "upgrade agent m-web-1") != want {
			t.Errorf("packageLock %q: planned %q, want an upgrade: %t", lock, got, want)
		}
	}
}
