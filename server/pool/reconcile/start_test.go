package reconcile_test

import (
	"context"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

func replacesStopped(s *provisionrv1.PoolSpec) { s.Safety.WhenStopped = "replace" }

// withShortStartDeadline gives a stopped machine 260 s to be started: ten times the tests' silentAfter of 20 s, plus the boot deadline.
func withShortStartDeadline(s *provisionrv1.PoolSpec) {
	s.Safety.BootDeadline = durationpb.New(time.Minute)
}

// startPoolOfTwo starts a leader and a pool of two, and returns a fixture for the machine of web-1. The fixture's wantRepairs takes the
// expected number of restarts, and whether the machine should have been replaced.
func (w *world) startPoolOfTwo(ctx context.Context, hook reconciletest.Hook, edits ...func(*provisionrv1.PoolSpec)) *silentAgentFixture {
	w.Keep(ctx, hook)
	w.Pool("web", 2, append(edits, withShortStartDeadline)...)
	w.Until("the pool is ready", w.PoolReady("web", 2))
	return &silentAgentFixture{world: w, id: w.Read().Slot("web-1").GetHolder()}
}

// breakDown stops the machine and makes the provider refuse to start it.
func (s *silentAgentFixture) breakDown() {
	s.cloud.Change(s.id, func(i *providertest.Instance) bool { i.State, i.Broken = provider.Stopped, true; return false })
}

func (s *silentAgentFixture) wantRecovered(t *testing.T) {
	t.Helper()
	time.Sleep(time.Minute)
	s.Until("the pool is ready again", s.PoolReady("web", 2))
	if n := s.cloud.Calls("terminate"); n > 0 {
		t.Fatalf("%d machines were deleted:\n%s", n, s.Describe())
	}
}

// Safeguard: Stopped machines are started with their data, also when all of them have stopped.
func TestStoppedMachinesAreStarted(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.startPoolOfTwo(ctx, nil)
		for _, i := range w.cloud.Instances() {
			w.cloud.PowerOff(i.MachineID)
		}
		s.wantRecovered(t)
		if got := w.cloud.Calls("start"); got != 2 {
			t.Errorf("got %d calls to start a machine, want 2", got)
		}
	})
}

func TestMachineThatKeepsStoppingIsKeptAndReported(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.startPoolOfTwo(ctx, nil)
		for range 7 {
			w.cloud.PowerOff(s.id)
			s.wantRecovered(t)
		}
		if got := s.status().GetWarnings(); len(got) != 1 || !strings.Contains(got[0].GetCause(), "7 times") {
			t.Errorf("got warnings %v, want one about 7 starts", got)
		}
	})
}

// Safeguard: A machine that cannot be started is replaced only after the deadline that status has announced.
func TestMachineThatDoesNotStartIsReplacedAsAnnounced(t *testing.T) {
	for _, cause := range []string{"the provider refuses", "the provider has no such call", "it stops again at once"} {
		t.Run(cause, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				w.cloud.CannotStart = cause == "the provider has no such call"
				var s *silentAgentFixture
				s = w.startPoolOfTwo(ctx, func(_ *reconciletest.Server, at string) {
					if at == "start.called" {
						w.cloud.PowerOff(s.id)
					}
				})
				if w.cloud.PowerOff(s.id); cause == "the provider refuses" {
					s.breakDown()
				}
				time.Sleep(time.Minute)
				deadline := s.status().GetDeadline().AsTime()
				s.wantNextStep(t, state.Moment(deadline), "disks is lost", "provisionr rollout pause web")
				shown := attention.InPool(w.Read().Pool("web"), nil, []*provisionrv1.Machine{w.Read().Machine(s.id)}, time.Now())
				if len(shown) != 1 || shown[0].Title != "web-1 has stopped" || time.Until(deadline) < 200*time.Second {
					t.Fatalf("got %v with %v left, want a stopped machine with at least 200 s", shown, time.Until(deadline))
				}
				time.Sleep(time.Until(deadline) - time.Second)
				s.wantRepairs(t, "before the deadline", 0, false)
				time.Sleep(2 * time.Minute)
				s.wantRepairs(t, "after the deadline", 0, true)
			})
		})
	}
}

func TestLastAttemptToStartIsMadeAtTheDeadline(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.startPoolOfTwo(ctx, nil)
		s.breakDown()
		time.Sleep(time.Minute)
		time.Sleep(time.Until(s.status().GetDeadline().AsTime()) - time.Millisecond)
		w.cloud.Change(s.id, func(i *providertest.Instance) bool { i.Broken = false; return false })
		s.wantRecovered(t)
	})
}

func TestNewLeaderFinishesAStart(t *testing.T) {
	for _, point := range []string{"start.before", "start.called"} {
		t.Run(point, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				var died atomic.Bool
				s := w.startPoolOfTwo(ctx, func(server *reconciletest.Server, at string) {
					if at == point && !died.Swap(true) {
						server.Kill()
					}
				})
				w.cloud.PowerOff(s.id)
				if s.wantRecovered(t); !died.Load() {
					t.Error("the leader did not die")
				}
			})
		})
	}
}

// Safeguard: A pause keeps a stopped machine as it is, and its time begins anew afterwards.
func TestPausePostponesRepairOfAStoppedMachine(t *testing.T) {
	// With each value of safety.whenStopped, the machine must survive until one second before its deadline.
	for setting, kept := range map[string]time.Duration{"start": 259 * time.Second, "replace": 19 * time.Second} {
		t.Run(setting, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				s := w.startPoolOfTwo(ctx, nil, func(s *provisionrv1.PoolSpec) { s.Safety.WhenStopped = setting })
				s.breakDown()
				time.Sleep(kept / 2)
				s.pause(t, "looking into it")
				starts := w.cloud.Calls("start")
				time.Sleep(6 * time.Minute)
				s.wantNextStep(t, "provisionr rollout resume web")
				if got := fmt.Sprint(why.Machine(w.Read(), w.Read().Machine(s.id), time.Now()).Remedies); !strings.Contains(got, "rollout resume web") {
					t.Errorf("the remedies lack the end of the pause: %s", got)
				}
				if w.cloud.Calls("start") != starts {
					t.Error("it was started during the pause")
				}
				s.pause(t, "")
				time.Sleep(kept)
				s.wantRepairs(t, "soon after the pause", 0, false)
				time.Sleep(2 * time.Minute)
				s.wantRepairs(t, "after its new deadline", 0, true)
			})
		})
	}
}

// Safeguard: Stopped and unlisted machines are not replaced during a wide outage.
func TestOutagePostponesRepairOfStoppedAndUnlistedMachines(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.startPoolOfTwo(ctx, nil, replacesStopped)
		w.cloud.PowerOff(s.id)
		w.change("web-2", func(*providertest.Instance) bool { return true })
		time.Sleep(6 * time.Minute)
		s.wantNextStep(t, "an outage is likely")
		if w.events("MachineTerminating") > 0 {
			t.Errorf("a machine was replaced:\n%s", w.Describe())
		}
	})
}

// stopTwoNewMachines creates the pool web and powers off both of its machines before they are ready.
func (w *world) stopTwoNewMachines(ctx context.Context) {
	w.Keep(ctx, nil)
	w.Pool("web", 2)
	stopped := map[string]bool{}
	w.Until("both machines have stopped while they converged", func(s *state.Snapshot) bool {
		for m := range s.MachinesOf("web") {
			if id := m.GetMetadata().GetName(); m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_CONVERGING {
				w.cloud.PowerOff(id)
				stopped[id] = true
			}
		}
		return len(stopped) == 2
	})
}

// A stopped machine that has never been ready is not started. If it waited for the end of an outage, two of them would wait for each
// other for ever.
func TestNewMachinesThatStopTogetherAreReplaced(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.stopTwoNewMachines(ctx)
		w.Until("the pool is ready", w.PoolReady("web", 2))
	})
}

func TestPauseKeepsNewMachinesThatStopTogether(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.stopTwoNewMachines(ctx)
		w.pause(t, "looking into it")
		time.Sleep(time.Hour)
		if w.events("MachineTerminating") > 0 {
			t.Fatalf("a machine was replaced:\n%s", w.Describe())
		}
		w.pause(t, "")
		w.Until("the pool is ready", w.PoolReady("web", 2))
	})
}

// Safeguard: A machine that its provider no longer lists is kept while its ports answer.
func TestUnlistedMachineIsKeptWhileItAnswers(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		s.ports.Store(&planner.PortProbe{Open: []uint32{80}, ByPeer: true})
		s.cloud.Remove(reconciletest.ClusterID, s.id)
		time.Sleep(15 * time.Minute)
		s.wantNextStep(t, "its address still answers")
		if !s.status().GetStillServes() {
			t.Error("it has left the shared names")
		}
		s.ports.Store(&planner.PortProbe{ByPeer: true})
		time.Sleep(2 * time.Minute)
		s.wantRepairs(t, "without an answer", 0, true)
	})
}

// A machine that is listed as stopped but has an open port may be running on another host, from the same disks. A refusal may
// come from a firewall, and must not keep the machine off.
func TestStoppedMachineIsNotStartedWhileAPortIsOpen(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		s.ports.Store(&planner.PortProbe{Open: []uint32{80}, ByPeer: true})
		s.cloud.PowerOff(s.id)
		time.Sleep(15 * time.Minute)
		if n := s.cloud.Calls("start"); n > 0 {
			t.Fatalf("got %d calls to start it, want none:\n%s", n, s.Describe())
		}
		s.ports.Store(&planner.PortProbe{Refused: []uint32{80}, ByPeer: true})
		s.Until("it is started", func(*state.Snapshot) bool { return s.cloud.Calls("start") > 0 })
	})
}

// Check results (proofs) from before a machine stopped must not make it ready again. The leader first waits for a new report.
func TestStartedMachineIsNotReadyOnItsOldProofs(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := w.startPoolOfTwo(ctx, nil)
		w.cloud.PowerOff(s.id)
		s.wantRecovered(t)

		// The agents of this world have nothing new to report after a boot, so the leader waits as long as it ever does.
		if waited := s.status().GetSince().AsTime().Sub(s.status().GetStart().GetSince().AsTime()); waited < 10*time.Second {
			t.Errorf("the machine was ready %s after its start, want it to wait ten seconds for a report", waited)
		}
	})
}
