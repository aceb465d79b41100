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

// balancerFixture has a pool web of three machines at the fake provider "a", behind the load balancer groups sim-a and sim-b. applyAt
// applies the pool at a provider, with changes. While a test waits, checkRequests continually verifies the groups in the fake clouds.
type balancerFixture struct {
	*moveFixture
	// healthyAtLeast is how many machines each group must have at any time. At 0, machines may also stop while they have requests.
	healthyAtLeast int
}

func behindBalancers(names ...string) specChange {
	return func(s *provisionrv1.PoolSpec) {
		s.LoadBalancers = nil
		for _, name := range names {
			s.LoadBalancers = append(s.LoadBalancers, &provisionrv1.LoadBalancer{Name: name})
		}
	}
}

// withFiles sets n files in the spec. Changing their number makes the fake agents restart their services.
func withFiles(n int) specChange {
	return func(s *provisionrv1.PoolSpec) { s.Files = slices.Repeat([]*provisionrv1.File{{Path: "/etc/x"}}, n) }
}

func larger(s *provisionrv1.PoolSpec) { s.Hardware = &provisionrv1.Hardware{Cpus: 4} }

func withBalancers(t *testing.T, hook reconciletest.Hook, f func(*balancerFixture)) {
	t.Helper()
	withMovablePool(t, behindBalancers("sim-a", "sim-b"), hook, func(m *moveFixture) {
		b := &balancerFixture{moveFixture: m, healthyAtLeast: 2}
		m.Check = func(*reconciletest.World) { b.checkRequests() }
		f(b)
	})
}

func (b *balancerFixture) stateIn(group string, m *provisionrv1.Machine) provisionrv1.Membership_State {
	return b.clouds[m.GetSpec().GetProvider()].Target(group, m.GetMetadata().GetName())
}

func (b *balancerFixture) healthyIn(group string) (n int) {
	for m := range b.Read().Machines() {
		if b.stateIn(group, m) == provisionrv1.Membership_STATE_HEALTHY {
			n++
		}
	}
	return n
}

// checkRequests fails the test if a group has too few healthy machines, or if a machine stops serving before it has left a group.
func (b *balancerFixture) checkRequests() {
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

// waitSettled waits until the rollout has ended with n machines, all healthy in a group.
func (b *balancerFixture) waitSettled(group string, n int) {
	b.t.Helper()
	b.Until("the pool has settled", func(s *state.Snapshot) bool {
		return s.CurrentRevision(s.Pool("web")).GetProven() && b.Ready("web", n)(s) && b.healthyIn(group) == n
	})
}

func (b *balancerFixture) runFor(d time.Duration) {
	end := time.Now().Add(d)
	b.Until("the time has passed", func(*state.Snapshot) bool { return time.Now().After(end) })
}

func (b *balancerFixture) failOperation(op string, err error) {
	b.clouds["a"].SetFault(func(called, _ string) error {
		if called == op {
			return err
		}
		return nil
	})
}

func (b *balancerFixture) waitForRolloutReason(text string) {
	b.t.Helper()
	b.Until("the rollout says "+text, func(s *state.Snapshot) bool {
		return strings.Contains(why.Rollout(s, s.Pool("web"), time.Now()).GetReason(), text)
	})
}

func (b *balancerFixture) waitForProofState(want provisionrv1.ProofState) {
	b.t.Helper()
	b.Until("the proof is "+want.String(), func(s *state.Snapshot) bool {
		proofs := poolview.Proofs(s, s.Slot("web-1").GetHolder(), poolview.WithoutSession(nil, false))
		return slices.ContainsFunc(proofs, func(p *provisionrv1.Proof) bool { return p.GetAssumption() == "balancers" && p.GetState() == want })
	})
}

func (b *balancerFixture) waitUntilGone(id string) {
	b.Until(id+" is gone", func(s *state.Snapshot) bool {
		return s.Machine(id).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE
	})
}

var interruptions = map[string]func(*balancerFixture){
	"restart":     func(b *balancerFixture) { b.applyAt("a", withFiles(1)) },
	"replacement": func(b *balancerFixture) { b.applyAt("a", larger) },
	"move":        func(b *balancerFixture) { b.applyAt("b") },
	"quorum move": func(b *balancerFixture) { b.applyAt("b", quorum) },
	"surge": func(b *balancerFixture) {
		b.healthyAtLeast = 3
		b.applyAt("a", larger, func(s *provisionrv1.PoolSpec) { s.Safety = &provisionrv1.Safety{MaxSurge: new(uint32(1))} })
	},
	"scale-in": func(b *balancerFixture) {
		b.applyAt("a", func(s *provisionrv1.PoolSpec) { s.Size = 2 })
		b.waitSettled("sim-a", 2)
		b.applyAt("a")
	},
	"reboot": func(b *balancerFixture) {
		b.SetReboots(reconciletest.Reboots{Takes: 20 * time.Second, Required: func(_ string, boots int) string {
			return map[int]string{0: "a new kernel"}[boots]
		}})
		b.applyAt("a", func(s *provisionrv1.PoolSpec) {
			s.OsPolicy, s.Rollout = &provisionrv1.OsPolicy{Reboot: "coordinated"}, nil
		})
		b.Until("all have rebooted", func(*state.Snapshot) bool { return b.events("RebootDone") == 3 })
	},
	"deletion": func(b *balancerFixture) {
		id := b.Read().Slot("web-2").GetHolder()
		b.Remove("machines", id)
		b.waitUntilGone(id)
	},
	"spot notice": func(b *balancerFixture) {
		id := b.Read().Slot("web-2").GetHolder()
		b.clouds["a"].Change(id, func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: "spot", At: timestamppb.New(time.Now().Add(2 * time.Minute))}
			return false
		})
		b.waitUntilGone(id)
	},
}

// Safeguard: A machine drains from its load balancers before it is interrupted.
func TestEveryTurnLeavesTheBalancersFirst(t *testing.T) {
	for name, interrupt := range interruptions {
		run := func(b *balancerFixture) {
			interrupt(b)
			b.waitSettled("sim-a", 3)
			if b.events("BalancerLeft") == 0 || b.events("BalancerFailed") > 0 {
				b.t.Errorf("%d drains, %d failures; want some drains and no failure", b.events("BalancerLeft"), b.events("BalancerFailed"))
			}
		}
		t.Run(name, func(t *testing.T) { withBalancers(t, nil, run) })
		t.Run(name+" under changing leaders", func(t *testing.T) {
			var rounds atomic.Int32
			withBalancers(t, func(s *reconciletest.Server, point string) {
				if point == "balance.called" && rounds.Add(1)%3 == 0 {
					s.Kill()
				}
			}, run)
		})
	}
}

// Even if the balancer's API takes 110 seconds to respond, no machine may stop before it has left its groups. checkRequests verifies
// that.
func TestSlowBalancerIsWaitedFor(t *testing.T) {
	for _, name := range []string{"deletion", "scale-in"} {
		withBalancers(t, nil, func(b *balancerFixture) {
			b.clouds["a"].TargetsLatency.Store(int64(110 * time.Second))
			b.runFor(40 * time.Second) // A round is under way.
			interruptions[name](b)
		})
	}
}

func TestBalancerThatStaysBusyIsReported(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.runFor(10 * time.Minute)
		b.failOperation("change-target", provider.Errorf(provider.Held, "it is locked"))
		b.applyAt("a", withFiles(1))
		b.waitForRolloutReason("it leaves load balancer sim-a: waiting: it is locked")
		if took := b.Until("it is reported", func(*state.Snapshot) bool { return b.events("BalancerFailed") > 0 }); took < 3*time.Minute {
			t.Errorf("reported after %s, want at least 3m", took)
		}
		b.failOperation("", nil)
		b.waitSettled("sim-a", 3)
	})
}

// One change both restarts the services and names a group that does not exist. The restarted machines must return to their old group.
func TestTurnReturnsToABalancerThatIsBeingExchanged(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.healthyAtLeast = 0
		b.applyAt("a", behindBalancers("missing"), withFiles(1))
		b.waitSettled("sim-a", 3)
	})
}

func TestRolloutSaysWhichBalancerItWaitsFor(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.applyAt("a", withFiles(1))
		b.waitForRolloutReason("it drains from load balancer sim-a, for 1m0s at most")
		b.waitForRolloutReason("it waits for load balancer sim-a: not healthy yet")
	})
}

// Each restart takes 20 seconds, and the deadline is 35. The rollout succeeds only if the time that a machine waits for its permission
// to restart (its turn) is not counted.
func TestWaitForATurnDoesNotCountTowardsItsDeadline(t *testing.T) {
	policy := rollout(&provisionrv1.RolloutPolicy{Deadline: durationpb.New(35 * time.Second), OnFailure: "undo"})
	config := reconciletest.Config{Restart: 20 * time.Second}
	withPool(t, config, 4, policy, func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		apply(2)
		if outcome, _ := waitForOutcome(w); outcome.GetState() != provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN {
			t.Error(outcome.GetMessage())
		}
	})
}

func TestChangeThatTheBalancerRejectsHaltsUntilItIsCorrected(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.clouds["a"].SetFault(func(op, id string) error {
			if op == "health" && b.Read().Machine(id).GetStatus().GetProvenGeneration() == 2 {
				return errors.New("status 500")
			}
			return nil
		})
		b.applyAt("a", withFiles(1))
		b.waitForRolloutReason("web-1 was not healthy within 2m0s: balancer/sim-a")
		b.applyAt("a", withFiles(2))
		b.waitSettled("sim-a", 3)
	})
}

func TestPoolThatTheBalancerRejectsCanBeCorrected(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.healthyAtLeast = 0
		b.clouds["a"].SetFault(func(op, id string) error {
			if op == "health" && b.Read().Machine(id).GetStatus().GetProvenGeneration() == 1 {
				return errors.New("status 404")
			}
			return nil
		})
		b.waitForProofState(provisionrv1.ProofState_PROOF_STATE_FAILED)
		b.applyAt("a", withFiles(1))
		b.waitSettled("sim-a", 3)
	})
}

// Safeguard: While a load balancer's API fails, no member gets a turn.
func TestBalancerThatDoesNotAnswerKeepsItsMembers(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.failOperation("targets", errors.New("no answer"))
		b.waitForProofState(provisionrv1.ProofState_PROOF_STATE_FAILED)
		b.applyAt("a", larger)
		b.waitForRolloutReason("web-1 gets no turn while it cannot be drained")
		b.runFor(10 * time.Minute)
		b.failOperation("", nil)
		b.waitSettled("sim-a", 3)
		b.waitForProofState(provisionrv1.ProofState_PROOF_STATE_PROVEN)
	})
}

func TestRestartWaitsForABalancerThatHasJustFailed(t *testing.T) {
	for _, op := range []string{"targets", "change-target"} {
		withBalancers(t, nil, func(b *balancerFixture) {
			b.failOperation(op, errors.New("no answer"))
			b.applyAt("a", withFiles(1))
			b.waitForRolloutReason("it leaves load balancer sim-a: no answer")
			b.runFor(10 * time.Minute)
			b.failOperation("", nil)
			b.waitSettled("sim-a", 3)
		})
	}
}

func TestNoBalancerBlocksADeletion(t *testing.T) {
	for _, kind := range []provider.ErrorKind{provider.Unknown, provider.NotFound} {
		withBalancers(t, nil, func(b *balancerFixture) {
			b.healthyAtLeast = 0
			b.failOperation("targets", provider.Errorf(kind, "it fails"))
			b.applyAt("a", func(s *provisionrv1.PoolSpec) { s.Size = 2 })
			took := b.Until("it has shrunk", b.Ready("web", 2))
			b.Remove("pools", "web")
			if took += b.Until("it is gone", func(*state.Snapshot) bool { return len(b.Instances()) == 0 }); took > 2*time.Minute {
				t.Errorf("%s: deleting took %s, want at most 2m", kind, took)
			}
			if b.failOperation("", nil); kind == provider.Unknown {
				b.Until("the targets are removed after all", func(*state.Snapshot) bool { return b.healthyIn("sim-a") == 0 })
			}
		})
	}
}

// Safeguard: Machines leave a load balancer's group only for one that works.
func TestGroupIsLeftOnlyForOneThatWorks(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.healthyAtLeast = 3
		b.applyAt("a", behindBalancers("missing"))
		b.runFor(5 * time.Minute)
		b.healthyAtLeast = 0
		b.applyAt("a", behindBalancers("sim-c"))
		b.waitSettled("sim-c", 3)
		b.Until("the old group is empty", func(*state.Snapshot) bool { return b.healthyIn("sim-a") == 0 })
		b.applyAt("a", behindBalancers())
		b.Until("no record is left", func(*state.Snapshot) bool {
			return !slices.ContainsFunc(b.Machines("web"), func(m *provisionrv1.Machine) bool { return len(m.GetStatus().GetLoadBalancers()) > 0 })
		})
		if n, turns := b.healthyIn("sim-c"), b.events("TurnBegun"); n+turns > 0 {
			t.Errorf("%d members are left, after %d turns; want 0 and 0", n, turns)
		}
	})
}

func TestBalancerLosesAMachineThatDoesNotServe(t *testing.T) {
	withBalancers(t, nil, func(b *balancerFixture) {
		b.Break(func(slot string) bool { return slot == "web-1" })
		b.Until("it has left", func(*state.Snapshot) bool { return b.healthyIn("sim-a") == 2 })
	})
}

// Safeguard: A load balancer is not emptied when no machine of the pool serves.
func TestBalancerKeepsAPoolInWhichNothingServes(t *testing.T) {
	config := reconciletest.Config{Crashes: map[int]time.Duration{2: 5 * time.Minute}}
	withPool(t, config, 3, behindBalancers("sim-a"), func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		apply(2)
		w.Until("all are degraded, and members", func(*state.Snapshot) bool {
			return !slices.ContainsFunc(w.Machines("web"), func(m *provisionrv1.Machine) bool {
				return poolview.Serves(m) || m.GetStatus().GetLoadBalancers()[0].GetState() != provisionrv1.Membership_STATE_HEALTHY
			})
		})
	})
}
