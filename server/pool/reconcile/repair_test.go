package reconcile_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// silentAgentFixture is a fixture with two web servers, in which web-1 has just been marked unreachable because its agent is disconnected.
// At first, nobody can reach its ports. safety.silentAfter is 20 s, so the restart is due after 200 s.
type silentAgentFixture struct {
	*world
	id string
	// cut is set while that agent is silent, and ports is what its machine answers.
	cut   atomic.Bool
	ports atomic.Pointer[planner.PortProbe]
}

func withSilentAgent(t *testing.T, hook reconciletest.Hook, f func(*silentAgentFixture)) {
	inWorld(t, func(ctx context.Context, w *world) {
		s := &silentAgentFixture{world: w}
		s.ports.Store(&planner.PortProbe{})
		w.Loop = func(c *reconcile.Config) {
			c.Knock = func(context.Context, string, []uint32) ([]uint32, []uint32, bool) {
				k := s.ports.Load()
				return k.Open, k.Refused, k.ByPeer
			}
		}
		w.Keep(ctx, hook)
		w.Pool("web", 2, func(s *provisionrv1.PoolSpec) {
			s.Firewall = &provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Name: "web", Ports: []string{"80"}, From: []string{"any"}}}}
		})
		w.Until("the pool is ready", w.PoolReady("web", 2))
		s.id = w.Read().Slot("web-1").GetHolder()
		s.cut.Store(true)
		w.Break(func(slot string) bool { return slot == "web-1" && s.cut.Load() && !s.replaced() })
		w.Until("web-1 is silent", func(*state.Snapshot) bool { return s.status().GetPhase() == provisionrv1.Phase_PHASE_UNREACHABLE })
		f(s)
	})
}

func (s *silentAgentFixture) status() *provisionrv1.MachineStatus {
	return state.WithRepair(s.Read().Machine(s.id)).GetStatus()
}

func (s *silentAgentFixture) replaced() bool { return s.Read().Slot("web-1").GetHolder() != s.id }

func (s *silentAgentFixture) restarts() (n int) {
	s.cloud.Change(s.id, func(i *providertest.Instance) bool { n = i.Restarts; return false })
	return n
}

// pause pauses the pool's rollouts and repairs with the given reason, or resumes them if the reason is "".
func (w *world) pause(t *testing.T, why string) {
	if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "web", Paused: &why}}}); err != nil {
		t.Fatal(err)
	}
}

// wantNextStep checks what the machine's failure says will happen.
func (s *silentAgentFixture) wantNextStep(t *testing.T, parts ...string) {
	t.Helper()
	for _, want := range parts {
		if got := s.status().GetFailure().GetNext(); !strings.Contains(got, want) {
			t.Errorf("got next %q, want %q in it", got, want)
		}
	}
}

// wantRepairs checks whether web-1 has been replaced and, if not, how often it has been restarted. when labels a failure.
func (s *silentAgentFixture) wantRepairs(t *testing.T, when string, restarts int, replaced bool) {
	t.Helper()
	if s.replaced() != replaced || !replaced && s.restarts() != restarts {
		t.Fatalf("%s: got %d restarts and replaced %v, want %d and %v\n%s", when, s.restarts(), s.replaced(), restarts, replaced, s.Describe())
	}
}

// Safeguard: A silent machine is restarted before it is replaced, and both times are announced.
func TestSilentMachineIsRestartedAndReplacedAsAnnounced(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		restart := s.status().GetFailure().GetSince().AsTime().Add(200 * time.Second)
		replace := restart.Add(10 * time.Minute)
		s.wantNextStep(t, "restarted at "+state.Moment(restart), "replaced at "+state.Moment(replace), "disks is lost", "provisionr rollout pause web")
		if got := poolview.Of(s.Read(), s.Read().Pool("web")).Status().GetMessage(); !strings.Contains(got, state.Moment(restart)) {
			t.Errorf("the pool's status has no deadline: %q", got)
		}
		for _, step := range []struct {
			at               time.Time
			restarts         int
			serves, replaced bool
		}{
			// The machine leaves the pool's DNS names one TTL (30 s) before each step. It returns in between, because nothing shows that it is down.
			{at: restart.Add(-31 * time.Second), serves: true},
			{at: restart.Add(-29 * time.Second)},
			{at: restart.Add(5 * time.Second), restarts: 1},
			{at: replace.Add(-31 * time.Second), restarts: 1, serves: true},
			{at: replace.Add(-time.Second), restarts: 1},
			{at: replace.Add(time.Minute), restarts: 1, replaced: true},
		} {
			time.Sleep(time.Until(step.at))
			when := step.at.Sub(restart).String() + " after the restart"
			s.wantRepairs(t, when, step.restarts, step.replaced)
			if got := s.status().GetStillServes(); got != step.serves {
				t.Errorf("%s: got in the shared names %v, want %v", when, got, step.serves)
			}
		}
	})
}

func TestRestartThatHelpsKeepsTheMachine(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		time.Sleep(4 * time.Minute)
		// Some providers list a machine as stopped while it restarts.
		for _, is := range []provider.State{provider.Stopped, provider.Running} {
			s.cloud.Change(s.id, func(i *providertest.Instance) bool { i.State = is; return false })
			time.Sleep(3 * time.Minute)
		}
		s.cut.Store(false)
		time.Sleep(15 * time.Minute)
		s.wantRepairs(t, "afterwards", 1, false)
		if got := s.status(); got.GetPhase() != provisionrv1.Phase_PHASE_READY || got.GetRestart() != nil {
			t.Errorf("got %s with restart %v, want it ready without one", got.GetPhase(), got.GetRestart())
		}
	})
}

// Safeguard: A silent machine that runs is neither restarted nor replaced during a pause.
func TestPausePostponesRepairOfASilentMachine(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		// The first pause postpones the restart, and the second the replacement.
		for restarts := range 2 {
			s.pause(t, "looking into it")
			time.Sleep(12 * time.Minute)
			s.wantRepairs(t, "paused", restarts, false)
			s.wantNextStep(t, "provisionr rollout resume web")
			if got := s.status(); got.GetDeadline() != nil || !got.GetStillServes() {
				t.Errorf("got deadline %v and in the shared names %v, want none and true", got.GetDeadline(), got.GetStillServes())
			}
			s.pause(t, "")
			time.Sleep(20 * time.Second)
			s.wantRepairs(t, "while it leaves its names", restarts, false)
			time.Sleep(time.Minute)
			s.wantRepairs(t, "resumed", 1, restarts == 1)
		}
	})
}

// Safeguard: If the provider refuses a restart, a machine that may still serve is kept.
func TestRefusedRestartKeepsAMachineThatMayServe(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		s.cloud.SetFault(func(op, _ string) error {
			if op == "restart" {
				return provider.Errorf(provider.Unauthorized, "ec2:RebootInstances is not allowed")
			}
			return nil
		})
		time.Sleep(25 * time.Minute)
		s.wantRepairs(t, "refused", 0, false)
		s.wantNextStep(t, "it is kept", "tried again at "+state.Moment(s.status().GetDeadline().AsTime()))
		evidence := strings.Join(s.status().GetFailure().GetEvidence(), "")
		if !strings.Contains(evidence, "ec2:RebootInstances") || s.events("RestartFailed") == 0 || !s.status().GetStillServes() {
			t.Errorf("got %v, want it serving, with the refusal in its failure and an event", s.status())
		}
		// Once no port answers, even to its peers, the machine is replaced without a restart.
		s.ports.Store(&planner.PortProbe{ByPeer: true})
		time.Sleep(10 * time.Minute)
		s.wantRepairs(t, "without a sign of life", 0, true)
	})
}

// The leader dies just before or just after it calls the provider. In both cases the machine must be restarted exactly once.
func TestNewLeaderNeitherRepeatsNorForgetsARestart(t *testing.T) {
	for point, helps := range map[string]bool{"restart.before": false, "restart.called": true} {
		t.Run(point, func(t *testing.T) {
			var died atomic.Bool
			withSilentAgent(t, func(server *reconciletest.Server, at string) {
				if at == point && !died.Swap(true) {
					server.Kill()
				}
			}, func(s *silentAgentFixture) {
				time.Sleep(8 * time.Minute)
				s.cut.Store(!helps)
				time.Sleep(12 * time.Minute)
				s.wantRepairs(t, "under the next leader", 1, false)
			})
		})
	}
}

// Safeguard: In doubt, the last machine of a shared name stays in it.
func TestSilenceEmptiesNoName(t *testing.T) {
	for name, ports := range map[string]planner.PortProbe{
		"peers get no answer":       {ByPeer: true},
		"an opened port is refused": {Refused: []uint32{80}, ByPeer: true},
	} {
		t.Run(name, func(t *testing.T) {
			withSilentAgent(t, nil, func(s *silentAgentFixture) {
				s.ports.Store(&ports)
				time.Sleep(time.Minute)
				if s.status().GetStillServes() {
					t.Error("web-1 is in the shared names although web-2 serves")
				}
				s.Break(func(string) bool { return true })
				time.Sleep(3 * time.Minute)
				for range 60 {
					time.Sleep(time.Second)
					if view := poolview.Of(s.Read(), s.Read().Pool("web")); !view.Slot(1).Serving && !view.Slot(2).Serving {
						t.Fatalf("the shared names are empty:\n%s", s.Describe())
					}
				}
			})
		})
	}
}

// Safeguard: A machine that its provider will only reboot or migrate is kept.
func TestOnlyANoticeOfItsEndReplacesAMachine(t *testing.T) {
	for kind, replaces := range map[string]bool{provider.NoticeReboot: false, provider.NoticeMigration: false, provider.NoticeMaintenance: true} {
		t.Run(kind, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				w.Start(ctx, nil)
				w.Pool("web", 1)
				w.Until("it is ready", w.PoolReady("web", 1))
				at := time.Now().Add(15 * time.Minute)
				id := w.change("web-1", func(i *providertest.Instance) bool {
					i.Notice = &provisionrv1.Notice{Kind: kind, At: timestamppb.New(at)}
					return false
				})
				time.Sleep(3 * time.Minute)
				want := "announces " + kind + " at " + state.Moment(at)
				if got := poolview.Of(w.Read(), w.Read().Pool("web")).Status().GetMessage(); !strings.Contains(got, want) {
					t.Errorf("got status %q, want %q in it", got, want)
				}
				time.Sleep(time.Until(at))
				for _, is := range []provider.State{provider.Stopped, provider.Running} {
					w.cloud.Change(id, func(i *providertest.Instance) bool { i.State = is; return false })
					time.Sleep(5 * time.Minute)
				}
				if got := w.Read().Slot("web-1").GetHolder() != id; got != replaces {
					t.Errorf("got replaced %v, want %v", got, replaces)
				}
			})
		})
	}
}
