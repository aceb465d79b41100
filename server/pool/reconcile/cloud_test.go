package reconcile_test

import (
	"context"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

func withTypes(names ...string) func(*provisionrv1.PoolSpec) {
	return func(s *provisionrv1.PoolSpec) {
		s.Hardware = &provisionrv1.Hardware{Types: names}
		s.Placement = &provisionrv1.Placement{Zones: []string{"sim-a"}}
	}
}

// When the first instance type runs out of capacity after two machines, the others promptly get the second type, from a cached offer.
func TestSoldOutTypeFallsBackToTheNext(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.SetCapacity("sim-a", "s1.small", 2)
		w.Start(ctx, nil)
		w.Pool("web", 30, withTypes("s1.small", "s1.medium"))
		if took := w.Until("thirty machines are ready", w.Ready("web", 30)); took > time.Minute {
			t.Errorf("the next choice took %s, want at most 1m", took)
		}
		kinds := map[string]int{}
		for _, i := range w.cloud.Instances() {
			kinds[i.Request.GetChoice().GetType()]++
			if m := w.Read().Machine(i.MachineID); m.GetStatus().GetLaunch().GetChoice().GetType() != i.Request.GetChoice().GetType() {
				t.Errorf("%s was launched as %s, and recorded as %s", i.MachineID, i.Request.GetChoice().GetType(), m.GetStatus().GetLaunch().GetChoice().GetType())
			}
		}
		if kinds["s1.small"] != 2 || kinds["s1.medium"] != 28 {
			t.Errorf("types %v, want 2 small and 28 medium", kinds)
		}
		if n := w.cloud.Calls("resolve"); n > 2 {
			t.Errorf("%d offers were requested, want at most 2", n)
		}
		if n := w.events("LaunchDelayed"); n != 0 {
			t.Errorf("%d LaunchDelayed events, want none", n)
		}
	})
}

// Without any capacity, the machine waits, the pool's status shows why, and the launch succeeds when capacity returns.
func TestNoChoice(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.SetCapacity("", "", 0) // in all zones and for all types
		w.Start(ctx, nil)
		w.Pool("web", 1, withTypes("s1.small", "s1.medium"))
		w.Until("the pool says why it waits", func(s *state.Snapshot) bool {
			return strings.Contains(poolview.Of(s, s.Pool("web")).Status().GetMessage(), "web-1 is waiting: no capacity: none of s1.small in sim-a, s1.medium in sim-a")
		})
		first := w.Machines("web")[0].GetMetadata().GetName()
		time.Sleep(40 * time.Minute)
		if w.Machines("web")[0].GetMetadata().GetName() != first || w.cloud.Calls("launch") > 20 {
			t.Errorf("%d launches, and machines were replaced:\n%s", w.cloud.Calls("launch"), w.Describe())
		}
		w.cloud.SetCapacity("", "", -1) // unlimited
		if took := w.Until("it is ready", w.Ready("web", 1)); took > 6*time.Minute {
			t.Errorf("capacity was taken after %s, want at most 6m", took)
		}
	})
}

// Changing a pool's zone while its old zone has no capacity takes effect without waiting for the backoff.
func TestChangeWhileRefused(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.SetCapacity("sim-a", "", 0)
		w.Start(ctx, nil)
		w.Pool("web", 2, withTypes("s1.small"))
		w.Until("it waits", func(s *state.Snapshot) bool { return w.events("LaunchDelayed") > 0 })
		w.Pool("web", 2, func(s *provisionrv1.PoolSpec) {
			s.Placement = &provisionrv1.Placement{Zones: []string{"sim-b"}}
		})
		if took := w.Until("the other zone is taken", w.Ready("web", 2)); took > time.Minute {
			t.Errorf("it took %s, want at most 1m", took)
		}
	})
}

// Each kind of error from Resolve produces its event and appears in the pool's status. The pool recovers when the error stops.
func TestResolveErrors(t *testing.T) {
	for kind, want := range map[provider.ErrorKind]string{
		provider.Invalid: "MachineFailed", provider.QuotaExceeded: "LaunchDelayed", provider.Unauthorized: "ProviderUnauthorized",
	} {
		t.Run(string(kind), func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				w.cloud.SetFault(func(op, _ string) error {
					if op == "resolve" {
						return provider.Errorf(kind, "as the test says")
					}
					return nil
				})
				w.Start(ctx, nil)
				w.Pool("web", 1)
				time.Sleep(10 * time.Minute)
				if w.events(want) == 0 || len(w.cloud.Instances()) > 0 {
					t.Errorf("%d events %s:\n%s", w.events(want), want, w.Describe())
				}
				if message := poolview.Of(w.Read(), w.Read().Pool("web")).Status().GetMessage(); !strings.Contains(message, "as the test says") {
					t.Errorf("the pool says %q, want the provider's error", message)
				}
				w.cloud.SetFault(nil)
				w.Until("it is ready", w.Ready("web", 1))
			})
		})
	}
}

// Rejected credentials produce one event, and appear in the pool's status until they work again.
func TestUnauthorized(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		var off atomic.Bool
		w.cloud.SetFault(func(op, _ string) error {
			if off.Load() || strings.HasPrefix(op, "lost-") {
				return nil
			}
			return provider.Errorf(provider.Unauthorized, "no credentials in the chain")
		})
		w.Start(ctx, nil)
		w.Pool("web", 1)
		time.Sleep(30 * time.Minute)
		if n := w.events("ProviderUnauthorized"); n != 1 {
			t.Errorf("%d ProviderUnauthorized events, want 1", n)
		}
		if message := poolview.Of(w.Read(), w.Read().Pool("web")).Status().GetMessage(); !strings.Contains(message, "no credentials in the chain") {
			t.Errorf("the pool says %q, want the provider's error", message)
		}
		off.Store(true)
		w.Until("it is ready", w.Ready("web", 1))
	})
}

// After a rate-limit error, no launch is attempted until the provider's retry delay has passed.
func TestRateLimited(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		var refused atomic.Pointer[time.Time]
		w.cloud.SetFault(func(op, _ string) error {
			if op != "launch" {
				return nil
			}
			now := time.Now()
			if refused.Load() == nil {
				refused.Store(&now)
				return &provider.Error{Kind: provider.RateLimited, Message: "slow down", After: 90 * time.Second}
			}
			if since := now.Sub(*refused.Load()); since > 100*time.Millisecond && since < 90*time.Second {
				t.Errorf("a call %s after the provider asked for rest", since)
			}
			return nil
		})
		w.Start(ctx, nil)
		w.Pool("web", 1)
		w.Until("it launches", func(*state.Snapshot) bool { return refused.Load() != nil })
		w.Pool("db", 3)
		w.Until("all are ready", func(s *state.Snapshot) bool { return w.PoolReady("web", 1)(s) && w.PoolReady("db", 3)(s) })
	})
}

// Each pool's firewall group is created with its rules, repaired after drift, and deleted after the pool's machines.
func TestFirewallGroups(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 2)
		w.Until("web is ready", w.PoolReady("web", 2))
		if rules, ok := w.cloudRules("web"); !ok || !slices.Contains(rules, "allow tcp 22 from 0.0.0.0/0") {
			t.Errorf("rules of web: %v, want SSH open to all", rules)
		}
		w.Pool("db", 1, func(s *provisionrv1.PoolSpec) {
			s.Firewall = &provisionrv1.Firewall{SshFrom: []string{"192.0.2.0/24"}, Rules: []*provisionrv1.FirewallRule{
				{Name: "sql", Ports: []string{"5432"}, From: []string{"pool:web", "self"}},
			}}
		})
		w.Until("db is ready", w.PoolReady("db", 1))
		want := []string{"allow icmp from 0.0.0.0/0", "allow icmp6 from ::/0", "allow tcp 22 from 192.0.2.0/24",
			"allow tcp 5432 from pool web", "allow tcp 5432 from pool db", "allow tcp 7446 from 10.88.0.0/24", "allow tcp 7446-7447 from pool db"}
		if rules, _ := w.cloudRules("db"); !slices.Equal(slices.Sorted(slices.Values(rules)), slices.Sorted(slices.Values(want))) {
			t.Errorf("rules of db: %v, want %v", rules, want)
		}
		w.cloud.AddRule(reconciletest.ClusterID, "db", provider.FirewallRule{Protocol: "tcp", First: 1, Last: 65535, Pool: "web"})
		w.Until("drift is repaired", func(*state.Snapshot) bool {
			rules, _ := w.cloudRules("db")
			return len(rules) == len(want)
		})
		w.Remove("pools", "db")
		w.Until("the group of db is gone", func(*state.Snapshot) bool { _, ok := w.cloudRules("db"); return !ok })
		w.Remove("pools", "web")
		w.Until("the group of web is gone", func(*state.Snapshot) bool { _, ok := w.cloudRules("web"); return !ok })
		if n := len(w.cloud.Instances()); n > 0 {
			t.Errorf("%d instances outlive their groups", n)
		}
	})
}

// A firewall group that cannot be created produces an event, and the pool comes up once the error stops.
func TestFirewallFails(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.cloud.SetFault(func(op, _ string) error {
			if op == "firewall" {
				return provider.Errorf(provider.QuotaExceeded, "too many groups")
			}
			return nil
		})
		w.Start(ctx, nil)
		w.Pool("web", 1)
		w.Until("it is told", func(*state.Snapshot) bool { return w.events("FirewallFailed") == 1 })
		w.cloud.SetFault(nil)
		w.Until("web is ready", w.PoolReady("web", 1))
	})
}

// Changing a Provider object invalidates its cached offers.
func TestOfferOfAnotherAccount(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 1)
		w.Until("web is ready", w.PoolReady("web", 1))
		before := w.cloud.Calls("resolve")
		changed := reconciletest.ProviderObject("local")
		changed.GetProvider().Spec.CallsPerSecond = 100
		w.Pool("web", 0)
		w.Until("its machine is gone", func(s *state.Snapshot) bool { return state.MachinesAt(s, "local") == 0 })
		w.Apply(changed)
		w.Pool("web", 1)
		w.Until("another is ready", w.PoolReady("web", 1))
		if w.cloud.Calls("resolve") == before {
			t.Error("an offer of the provider as it was before is taken")
		}
	})
}

func (w *world) cloudRules(pool string) (texts []string, ok bool) {
	rules, ok := w.cloud.Rules(reconciletest.ClusterID, pool)
	for _, r := range rules {
		texts = append(texts, r.String())
	}
	return texts, ok
}

// The cloud duplicates every instance, and the loop must prune the duplicates.
//
// Safeguard: Of two instances of one machine, the recorded one stays.
func TestDuplicates(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.allowRelaunches = true
		twice := map[string]bool{}
		w.Start(ctx, nil)
		w.Pool("web", 3)
		w.Until("three machines are ready", func(s *state.Snapshot) bool {
			for _, i := range w.cloud.Instances() {
				if !twice[i.MachineID] {
					twice[i.MachineID] = true
					w.cloud.Duplicate(reconciletest.ClusterID, i.MachineID)
				}
			}
			return w.Ready("web", 3)(s)
		})
		for _, i := range w.cloud.Instances() {
			if m := w.Read().Machine(i.MachineID); m.GetStatus().GetProviderId() != i.ProviderID {
				t.Errorf("machine %s is recorded as %s, and %s is left", i.MachineID, m.GetStatus().GetProviderId(), i.ProviderID)
			}
		}
		if n := w.events("DuplicatePruned"); n < 3 {
			t.Errorf("%d duplicates were pruned, want at least 3", n)
		}
	})
}

// TestNotice has the provider announce the end of a machine: a replacement takes over before, and the name is never without a
// machine.
func TestNotice(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 3)
		w.Until("three machines are ready", w.Ready("web", 3))
		end := time.Now().Add(2 * time.Minute)
		old := w.change("web-2", func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: "maintenance", At: timestamppb.New(end), Message: "retired"}
			return false
		})
		w.Until("web-2 is another machine", func(s *state.Snapshot) bool {
			holder := s.MachineNamed("web-2")
			if phase := holder.GetStatus().GetPhase(); holder.GetMetadata().GetName() == old && phase != provisionrv1.Phase_PHASE_READY {
				t.Errorf("the holder of web-2 is %s before there is another", phase)
			}
			return holder.GetMetadata().GetName() != old
		})
		if phase := w.Read().Machine(old).GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_DRAINING {
			t.Errorf("the old machine is %s, want it draining", phase)
		}
		w.Until("three machines are ready", w.Ready("web", 3))
		if time.Now().After(end) {
			t.Error("the machine was replaced after its end")
		}
		if w.events("MachineNotice") != 1 || w.events("SlotHandedOver") != 1 {
			t.Errorf("%d notices, %d handovers; want one each", w.events("MachineNotice"), w.events("SlotHandedOver"))
		}
	})
}

// If the provider withdraws its notice, the replacement is deleted and the old machine stays.
func TestNoticeWithdrawn(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 2)
		w.Until("two machines are ready", w.Ready("web", 2))
		w.Break(func(slot string) bool { return false })
		w.cloud.LaunchLatency = time.Minute
		old := w.change("web-1", func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: "maintenance"}
			return false
		})
		w.Until("there is a replacement", func(s *state.Snapshot) bool { return s.Slot("web-1").GetHeir() != "" })
		w.cloud.Change(old, func(i *providertest.Instance) bool { i.Notice = nil; return false })
		w.Until("the replacement is gone", func(s *state.Snapshot) bool { return s.Slot("web-1").GetHeir() == "" && w.Ready("web", 2)(s) })
		if w.Read().MachineNamed("web-1").GetMetadata().GetName() != old {
			t.Error("web-1 is another machine")
		}
	})
}

// A machine with scheduled maintenance is replaced only about ten minutes before it.
func TestFarMaintenance(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 1)
		w.Until("it is ready", w.Ready("web", 1))
		end := time.Now().Add(40 * time.Minute)
		old := w.change("web-1", func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: "maintenance", At: timestamppb.New(end)}
			return false
		})
		w.Until("web-1 is another machine", func(s *state.Snapshot) bool { return s.MachineNamed("web-1").GetMetadata().GetName() != old })
		if left := time.Until(end); left > 10*time.Minute || left < 9*time.Minute {
			t.Errorf("replaced %s before the maintenance", left)
		}
	})
}

// If a machine disappears while its replacement is still launching, that replacement (the slot's heir) takes over, and no third machine
// is created.
func TestHolderDiesBeforeItsReplacementIsReady(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 2)
		w.Until("two machines are ready", w.Ready("web", 2))
		w.cloud.LaunchLatency = 2 * time.Minute
		old := w.change("web-1", func(i *providertest.Instance) bool { i.Notice = &provisionrv1.Notice{Kind: "spot"}; return false })
		w.Until("there is a replacement", func(s *state.Snapshot) bool { return s.Slot("web-1").GetHeir() != "" })
		replacement := w.Read().Slot("web-1").GetHeir()
		w.cloud.Change(old, func(*providertest.Instance) bool { return true }) // Returning true deletes the instance.
		w.Until("the replacement holds web-1", func(s *state.Snapshot) bool { return s.Slot("web-1").GetHolder() == replacement })
		w.Until("two machines are ready", w.Ready("web", 2))
		if w.Read().Slot("web-1").GetHolder() != replacement {
			t.Error("another machine was made")
		}
	})
}

// With maxSurge 1, replacing three machines never uses more than four instances, or leaves fewer than two ready.
func TestSurge(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		surge := uint32(1)
		safe := func(s *provisionrv1.PoolSpec) { s.Safety.MaxSurge = &surge }
		w.Start(ctx, nil)
		w.Pool("web", 3, safe)
		w.Until("three machines are ready", w.Ready("web", 3))
		w.Pool("web", 3, safe, withTypes("s1.large"))
		w.Until("three new machines are ready", func(s *state.Snapshot) bool {
			instances, ready, fresh := len(w.cloud.Instances()), 0, 0
			for slot := range s.SlotsOf("web") {
				if s.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
					ready++
				}
			}
			for _, i := range w.cloud.Instances() {
				if i.Request.GetChoice().GetType() == "s1.large" {
					fresh++
				}
			}
			if instances > 4 || ready < 2 {
				t.Errorf("%d machines, %d ready:\n%s", instances, ready, w.Describe())
			}
			return fresh == 3 && w.Ready("web", 3)(s)
		})
		if n := w.events("SlotHandedOver"); n != 3 {
			t.Errorf("%d handovers, want 3", n)
		}
	})
}
