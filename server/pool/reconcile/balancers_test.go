package reconcile_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// balanced is a mover whose pool is in the groups sim-a and sim-b. Its checks ask the clouds, not the records.
type balanced struct {
	*mover
	// healthyAtLeast is how many machines each group must have at any time. At 0, machines may also stop while they have requests.
	healthyAtLeast int
}

func behind(names ...string) specChange {
	return func(s *provisionrv1.PoolSpec) {
		s.LoadBalancers = nil
		for _, name := range names {
			s.LoadBalancers = append(s.LoadBalancers, &provisionrv1.LoadBalancer{Name: name})
		}
	}
}

func restarts(n int) specChange {
	return func(s *provisionrv1.PoolSpec) { s.Files = slices.Repeat([]*provisionrv1.File{{Path: "/etc/x"}}, n) }
}

func larger(s *provisionrv1.PoolSpec) { s.Hardware = &provisionrv1.Hardware{Cpus: 4} }

func balancing(t *testing.T, hook reconciletest.Hook, f func(*balanced)) {
	t.Helper()
	moving(t, behind("sim-a", "sim-b"), hook, func(m *mover) {
		b := &balanced{m, 2}
		m.Check = func(*reconciletest.World) { b.checkRequests() }
		f(b)
	})
}

func (b *balanced) stateIn(group string, m *provisionrv1.Machine) provisionrv1.Membership_State {
	return b.clouds[m.GetSpec().GetProvider()].Target(group, m.GetMetadata().GetName())
}

func (b *balanced) healthyIn(group string) (n int) {
	for m := range b.Read().Machines() {
		if b.stateIn(group, m) == provisionrv1.Membership_STATE_HEALTHY {
			n++
		}
	}
	return n
}

func (b *balanced) checkRequests() {
	for _, group := range []string{"sim-a", "sim-b"} {
		if n := b.healthyIn(group); n < b.healthyAtLeast {
			b.t.Fatalf("%s has %d healthy machines, want %d:\n%s", group, n, b.healthyAtLeast, b.Describe())
		}
		for m := range b.Read().Machines() {
			id := m.GetMetadata().GetName()
			exists := slices.ContainsFunc(b.Instances(), func(i reconciletest.Instance) bool { return i.MachineID == id })
			stops := !exists || b.Interrupted(id) || state.MayInterrupt(m) || m.GetStatus().GetStandby() != nil
			if is := b.stateIn(group, m); stops && is != provisionrv1.Membership_STATE_OUT && b.healthyAtLeast > 0 {
				b.t.Fatalf("%s stops while it is %s in %s:\n%s", id, is, group, b.Describe())
			}
		}
	}
}

// settles waits until the rollout has ended with n machines, all healthy in a group.
func (b *balanced) settles(group string, n int) {
	b.t.Helper()
	b.Until("the pool has settled", func(s *state.Snapshot) bool {
		return s.CurrentRevision(s.Pool("web")).GetProven() && b.Ready("web", n)(s) && b.healthyIn(group) == n
	})
}

func (b *balanced) lasts(d time.Duration) {
	end := time.Now().Add(d)
	b.Until("the time has passed", func(*state.Snapshot) bool { return time.Now().After(end) })
}

func (b *balanced) fails(op string, err error) {
	b.clouds["a"].SetFault(func(called, _ string) error {
		if called == op {
			return err
		}
		return nil
	})
}

func (b *balanced) rolloutSays(text string) {
	b.t.Helper()
	b.Until("the rollout says "+text, func(s *state.Snapshot) bool {
		return strings.Contains(why.Rollout(s, s.Pool("web"), time.Now()).GetReason(), text)
	})
}

func (b *balanced) proofIs(want provisionrv1.ProofState) {
	b.t.Helper()
	b.Until("the proof is "+want.String(), func(s *state.Snapshot) bool {
		proofs := poolview.Proofs(s, s.Slot("web-1").GetHolder(), poolview.WithoutSession(nil, false))
		return slices.ContainsFunc(proofs, func(p *provisionrv1.Proof) bool { return p.GetAssumption() == "balancers" && p.GetState() == want })
	})
}

func (b *balanced) loses(id string) {
	b.Until(id+" is gone", func(s *state.Snapshot) bool {
		return s.Machine(id).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE
	})
}

var interruptions = map[string]func(*balanced){
	"restart":     func(b *balanced) { b.to("a", restarts(1)) },
	"replacement": func(b *balanced) { b.to("a", larger) },
	"move":        func(b *balanced) { b.to("b") },
	"quorum move": func(b *balanced) { b.to("b", quorum) },
	"surge": func(b *balanced) {
		b.healthyAtLeast = 3
		b.to("a", larger, func(s *provisionrv1.PoolSpec) { s.Safety = &provisionrv1.Safety{MaxSurge: new(uint32(1))} })
	},
	"scale-in": func(b *balanced) {
		b.to("a", func(s *provisionrv1.PoolSpec) { s.Size = 2 })
		b.settles("sim-a", 2)
		b.to("a")
	},
	"reboot": func(b *balanced) {
		b.SetReboots(reconciletest.Reboots{Takes: 20 * time.Second, Required: func(_ string, boots int) string {
			return map[int]string{0: "a new kernel"}[boots]
		}})
		b.to("a", func(s *provisionrv1.PoolSpec) {
			s.OsPolicy, s.Rollout = &provisionrv1.OsPolicy{Reboot: "coordinated"}, nil
		})
		b.Until("all have rebooted", func(*state.Snapshot) bool { return b.events("RebootDone") == 3 })
	},
	"deletion": func(b *balanced) {
		id := b.Read().Slot("web-2").GetHolder()
		b.Remove("machines", id)
		b.loses(id)
	},
	"spot notice": func(b *balanced) {
		id := b.Read().Slot("web-2").GetHolder()
		b.clouds["a"].Change(id, func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: "spot", At: timestamppb.New(time.Now().Add(2 * time.Minute))}
			return false
		})
		b.loses(id)
	},
}

// Safeguard: A machine drains from its load balancers before it is interrupted.
func TestEveryTurnLeavesTheBalancersFirst(t *testing.T) {
	for name, interrupt := range interruptions {
		run := func(b *balanced) {
			interrupt(b)
			b.settles("sim-a", 3)
			if b.events("BalancerLeft") == 0 || b.events("BalancerFailed") > 0 {
				b.t.Errorf("%d drains, %d failures", b.events("BalancerLeft"), b.events("BalancerFailed"))
			}
		}
		t.Run(name, func(t *testing.T) { balancing(t, nil, run) })
		t.Run(name+" under changing leaders", func(t *testing.T) {
			var rounds atomic.Int32
			balancing(t, func(s *reconciletest.Server, point string) {
				if point == "balance.called" && rounds.Add(1)%3 == 0 {
					s.Kill()
				}
			}, run)
		})
	}
}

func TestSlowBalancerIsWaitedFor(t *testing.T) {
	for _, name := range []string{"deletion", "scale-in"} {
		balancing(t, nil, func(b *balanced) {
			b.clouds["a"].TargetsLatency.Store(int64(110 * time.Second))
			b.lasts(40 * time.Second) // A round is under way.
			interruptions[name](b)
		})
	}
}

func TestBalancerThatStaysBusyIsReported(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.lasts(10 * time.Minute)
		b.fails("change-target", provider.Errorf(provider.Held, "it is locked"))
		b.to("a", restarts(1))
		b.rolloutSays("it leaves load balancer sim-a: waiting: it is locked")
		if took := b.Until("it is reported", func(*state.Snapshot) bool { return b.events("BalancerFailed") > 0 }); took < 3*time.Minute {
			t.Errorf("reported after %s already", took)
		}
		b.fails("", nil)
		b.settles("sim-a", 3)
	})
}

func TestTurnReturnsToABalancerThatIsBeingExchanged(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.healthyAtLeast = 0
		b.to("a", behind("missing"), restarts(1))
		b.settles("sim-a", 3)
	})
}

func TestRolloutSaysWhichBalancerItWaitsFor(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.to("a", restarts(1))
		b.rolloutSays("it drains from load balancer sim-a, for 1m0s at most")
		b.rolloutSays("it waits for load balancer sim-a: not healthy yet")
	})
}

func TestWaitForATurnDoesNotCountTowardsItsDeadline(t *testing.T) {
	policy := rollout(&provisionrv1.RolloutPolicy{Deadline: durationpb.New(35 * time.Second), OnFailure: "undo"})
	config := reconciletest.Config{Restart: 20 * time.Second}
	withPool(t, config, 4, policy, func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		apply(2)
		if outcome, _ := decided(w); outcome.GetState() != provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN {
			t.Error(outcome.GetMessage())
		}
	})
}

func TestChangeThatTheBalancerRejectsHaltsUntilItIsCorrected(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.clouds["a"].SetFault(func(op, id string) error {
			if op == "health" && b.Read().Machine(id).GetStatus().GetProvenGeneration() == 2 {
				return errors.New("status 500")
			}
			return nil
		})
		b.to("a", restarts(1))
		b.rolloutSays("web-1 was not healthy within 2m0s: balancer/sim-a")
		b.to("a", restarts(2))
		b.settles("sim-a", 3)
	})
}

func TestPoolThatTheBalancerRejectsCanBeCorrected(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.healthyAtLeast = 0
		b.clouds["a"].SetFault(func(op, id string) error {
			if op == "health" && b.Read().Machine(id).GetStatus().GetProvenGeneration() == 1 {
				return errors.New("status 404")
			}
			return nil
		})
		b.proofIs(provisionrv1.ProofState_PROOF_STATE_FAILED)
		b.to("a", restarts(1))
		b.settles("sim-a", 3)
	})
}

// Safeguard: While a load balancer's API fails, no member gets a turn.
func TestBalancerThatDoesNotAnswerKeepsItsMembers(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.fails("targets", errors.New("no answer"))
		b.proofIs(provisionrv1.ProofState_PROOF_STATE_FAILED)
		b.to("a", larger)
		b.rolloutSays("web-1 gets no turn while it cannot be drained")
		b.lasts(10 * time.Minute)
		b.fails("", nil)
		b.settles("sim-a", 3)
		b.proofIs(provisionrv1.ProofState_PROOF_STATE_PROVEN)
	})
}

func TestRestartWaitsForABalancerThatHasJustFailed(t *testing.T) {
	for _, op := range []string{"targets", "change-target"} {
		balancing(t, nil, func(b *balanced) {
			b.fails(op, errors.New("no answer"))
			b.to("a", restarts(1))
			b.rolloutSays("it leaves load balancer sim-a: no answer")
			b.lasts(10 * time.Minute)
			b.fails("", nil)
			b.settles("sim-a", 3)
		})
	}
}

func TestNoBalancerBlocksADeletion(t *testing.T) {
	for _, kind := range []provider.ErrorKind{provider.Unknown, provider.NotFound} {
		balancing(t, nil, func(b *balanced) {
			b.healthyAtLeast = 0
			b.fails("targets", provider.Errorf(kind, "it fails"))
			b.to("a", func(s *provisionrv1.PoolSpec) { s.Size = 2 })
			took := b.Until("it has shrunk", b.Ready("web", 2))
			b.Remove("pools", "web")
			if took += b.Until("it is gone", func(*state.Snapshot) bool { return len(b.Instances()) == 0 }); took > 2*time.Minute {
				t.Errorf("%s: deleting took %s", kind, took)
			}
			if b.fails("", nil); kind == provider.Unknown {
				b.Until("the targets are removed after all", func(*state.Snapshot) bool { return b.healthyIn("sim-a") == 0 })
			}
		})
	}
}

// Safeguard: Machines leave a load balancer's group only for one that works.
func TestGroupIsLeftOnlyForOneThatWorks(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.healthyAtLeast = 3
		b.to("a", behind("missing"))
		b.lasts(5 * time.Minute)
		b.healthyAtLeast = 0
		b.to("a", behind("sim-c"))
		b.settles("sim-c", 3)
		b.Until("the old group is empty", func(*state.Snapshot) bool { return b.healthyIn("sim-a") == 0 })
		b.to("a", behind())
		b.Until("no record is left", func(*state.Snapshot) bool {
			return !slices.ContainsFunc(b.Machines("web"), func(m *provisionrv1.Machine) bool { return len(m.GetStatus().GetLoadBalancers()) > 0 })
		})
		if n, turns := b.healthyIn("sim-c"), b.events("TurnBegun"); n+turns > 0 {
			t.Errorf("%d members are left, after %d turns", n, turns)
		}
	})
}

func TestBalancerLosesAMachineThatDoesNotServe(t *testing.T) {
	balancing(t, nil, func(b *balanced) {
		b.Break(func(slot string) bool { return slot == "web-1" })
		b.Until("it has left", func(*state.Snapshot) bool { return b.healthyIn("sim-a") == 2 })
	})
}

// Safeguard: A load balancer is not emptied when no machine of the pool serves.
func TestBalancerKeepsAPoolInWhichNothingServes(t *testing.T) {
	config := reconciletest.Config{Crashes: map[int]time.Duration{2: 5 * time.Minute}}
	withPool(t, config, 3, behind("sim-a"), func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		apply(2)
		w.Until("all are degraded, and members", func(*state.Snapshot) bool {
			return !slices.ContainsFunc(w.Machines("web"), func(m *provisionrv1.Machine) bool {
				return poolview.Serves(m) || m.GetStatus().GetLoadBalancers()[0].GetState() != provisionrv1.Membership_STATE_HEALTHY
			})
		})
	})
}
