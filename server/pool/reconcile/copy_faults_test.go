package reconcile_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// passes maps the two passes of a disk copy to whether they are final. The first runs while the old machine serves, and the final one
// after its services have stopped.
var passes = map[string]bool{"first pass": false, "final pass": true}

// stallCopy makes the fake agents' first pass, or their final pass if final is true, run for ever and report cause as its error, which
// may be "". It waits until the replacement of web-1 has reported that state.
func (m *moveFixture) stallCopy(final bool, cause string) {
	m.t.Helper()
	m.SetCopies(func(c *provisionrv1.CopyProgress) {
		if (c.Final != 0) == final {
			c.Done, c.Error = false, cause
		}
	})
	m.Until("the pass is under way", func(s *state.Snapshot) bool {
		c := s.Machine(s.Slot("web-1").GetHeir()).GetStatus().GetAgent().GetCopy()
		return c != nil && !c.GetDone() && c.GetError() == cause
	})
}

func (m *moveFixture) waitForHalt(want string) time.Duration {
	m.t.Helper()
	return m.Until("the rollout halts with "+want, func(s *state.Snapshot) bool {
		return strings.Contains(s.Pool("web").GetRollout().GetHalted(), want)
	})
}

// servesFrom waits until web-1 is ready, and checks which disks it uses. Set 0 is the original disks, set 1 their copy, and set 3 a
// copy of that copy.
func (m *moveFixture) servesFrom(provider string, set uint32) {
	m.t.Helper()
	m.Until("web-1 is ready", func(*state.Snapshot) bool {
		return m.firstMachine().GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY
	})
	if got := state.DisksOf(m.firstMachine()); got.GetProvider() != provider || got.GetSet() != set {
		m.t.Fatalf("web-1 serves from %v, want set %d at %s:\n%s", got, set, provider, m.Describe())
	}
}

// The pool moves from provider a to b while leaders keep dying. An unfinished copy must not take over, and each of the three slots must
// get exactly one new machine.
func TestCopySurvivesEveryLeader(t *testing.T) {
	for name, final := range passes {
		t.Run(name, func(t *testing.T) {
			var leader atomic.Pointer[reconciletest.Server]
			var commits atomic.Int32
			withMovablePool(t, withData, func(s *reconciletest.Server, point string) {
				// Limit the kills so that virtual time can advance: each new leader republishes the wait reason, which is a commit too.
				if leader.Store(s); strings.HasSuffix(point, ".committed") && commits.Add(1) < 200 {
					s.Kill()
				}
			}, func(m *moveFixture) {
				old := m.firstMachine().GetMetadata().GetName()
				commits.Store(0)
				m.applyAt("b")
				m.stallCopy(final, "")
				for range 3 {
					leader.Load().Kill()
					time.Sleep(20 * time.Second)
				}
				if m.firstMachine().GetMetadata().GetName() != old {
					t.Fatalf("half a copy has the name:\n%s", m.Describe())
				}
				commits.Store(0)
				m.SetCopies(nil)
				m.waitUntilAllAt("b")
				m.wantDiskSet(1)
				if made, halts := m.events("MachineCreated"), m.events("RolloutHalted"); made != 6 || halts != 0 {
					t.Errorf("%d machines were made, with %d halts; want 6 and none", made, halts)
				}
			})
		})
	}
}

// If the old machine dies during the copy, web-1 is repaired on its original disks and moves later. Only a death in the final pass
// halts the rollout.
func TestHolderDiesDuringCopy(t *testing.T) {
	for name, final := range passes {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, withData, nil, func(m *moveFixture) {
				old := m.firstMachine().GetMetadata().GetName()
				m.applyAt("b")
				m.stallCopy(final, "")
				m.clouds["a"].Remove(reconciletest.ClusterID, old)
				time.Sleep(time.Second)
				m.stallCopy(final, "connection refused")
				m.Until("the operator is told", func(*state.Snapshot) bool {
					return strings.Contains(m.status().String(), "a new machine starts on the old disks")
				})
				m.Until("web-1 has another machine", func(*state.Snapshot) bool { return m.firstMachine().GetMetadata().GetName() != old })
				m.SetCopies(nil)
				m.servesFrom("a", 0)
				if halted := m.Read().Pool("web").GetRollout().GetHalted(); (halted != "") != final {
					t.Errorf("the rollout is halted with %q", halted)
				}
				m.steer(&raftlogv1.SteerRollout{Halted: new("")})
				m.waitUntilAllAt("b")
				m.wantDiskSet(1)
			})
		})
	}
}

// A failing first pass halts the rollout while all three machines keep serving. If the operator resumes (an empty Halted), the agent
// gets time to retry before the rollout halts again.
func TestFailingFirstPassHalts(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		const want = "web-1 cannot move to provider b: copy: no space left"
		m.minReady = 3
		m.applyAt("b")
		m.stallCopy(false, "no space left")
		if took := m.waitForHalt(want); took > time.Minute {
			t.Errorf("it halted after %s, want at most 1m", took)
		}
		m.steer(&raftlogv1.SteerRollout{Halted: new("")})
		if took := m.waitForHalt(want); took < 30*time.Second {
			t.Errorf("it halted again after %s, before the agent's next try", took)
		}
		m.minReady = 2
		m.steer(&raftlogv1.SteerRollout{Halted: new("")})
		m.SetCopies(nil)
		m.waitUntilAllAt("b")
	})
}

// The data is copied to a provider where the service never starts. Moving the pool back must copy the data back.
func TestUndoFetchesDataThatNeverServed(t *testing.T) {
	for name, wait := range map[string]time.Duration{"at once": 0, "after its successor failed too": 30 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, withData, nil, func(m *moveFixture) {
				m.applyAt("broken", func(s *provisionrv1.PoolSpec) { s.Rollout.Waves = []string{"100%"} })
				m.waitForHalt("crash loop")
				time.Sleep(wait)
				m.applyAt("a")
				m.waitUntilAllAt("a")
				m.wantDiskSet(3)
				for e := range m.Read().Events(0) {
					if e.GetReason() == "RolloutHalted" && !strings.HasPrefix(e.GetMessage(), "generation 2 ") {
						t.Errorf("the undo halted: %s", e.GetMessage())
					}
				}
			})
		})
	}
}

// Services never start at the provider "broken". If only the canary has moved there, its data is copied back without an operator's
// help.
func TestFirstWaveThatNeverServesReturnsByItself(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		m.applyAt("broken")
		m.waitForHalt("crash loop")
		time.Sleep(15 * time.Minute)
		m.servesFrom("a", 3)
	})
}

// web-1 never served at the provider "broken", and copying its data back stalls. Either command abandons that data, so that web-1
// returns to its original disks.
func TestDataThatNeverServedIsGivenUpForTheOldDisks(t *testing.T) {
	for name, command := range map[string]func(id string) *raftlogv1.Command{
		"machine replace": func(id string) *raftlogv1.Command {
			request := &raftlogv1.ReplaceMachine{Id: id, Reason: "by a user", Abandon: true}
			return &raftlogv1.Command{Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: request}}
		},
		"provider lost": func(string) *raftlogv1.Command {
			return &raftlogv1.Command{Kind: &raftlogv1.Command_LoseMachines{LoseMachines: &raftlogv1.LoseMachines{Provider: "broken"}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, withData, nil, func(m *moveFixture) {
				m.applyAt("broken")
				m.waitForHalt("crash loop")
				m.applyAt("a")
				m.stallCopy(false, "")
				if name == "machine replace" {
					time.Sleep(planner.ForgetAfter + time.Minute) // The record of the old machine must outlast this.
				}
				if status := m.status().String(); !strings.Contains(status, "returns to the old disks at provider a") {
					t.Errorf("the status does not name the way back: %s", status)
				}
				if err := m.Do(command(m.firstMachine().GetMetadata().GetName())); err != nil {
					t.Fatal(err)
				}
				m.maxInstances = 5
				m.servesFrom("a", 0)
			})
		})
	}
}

// Safeguard: Replacing a machine that only recovers a slot's data for a move keeps that data.
func TestReplacingAnInterimMachineKeepsTheData(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		m.applyAt("broken")
		m.waitForHalt("crash loop")
		m.applyAt("a")
		request := &raftlogv1.ReplaceMachine{Id: m.firstMachine().GetMetadata().GetName(), Reason: "by a user"}
		if err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: request}}); err != nil {
			t.Fatal(err)
		}
		m.servesFrom("a", 3)
	})
}

func TestHolderServesAgainIfTheCopyFailsWhileItDrains(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		m.applyAt("b")
		m.waitForEvents("MachineDraining", 1)
		m.stallCopy(false, "no space left")
		m.waitForHalt("no space left")
		m.servesFrom("a", 0)
	})
}
