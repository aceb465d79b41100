package reconcile_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// threeClouds is a test fixture with three fake clouds: a, b and c.
type threeClouds struct {
	*reconciletest.World
	clouds map[string]*providertest.Cloud
}

func withThreeClouds(t *testing.T, f func(ctx context.Context, w *threeClouds)) {
	t.Helper()
	w := &threeClouds{clouds: map[string]*providertest.Cloud{}}
	config := reconciletest.Config{Providers: map[string]provider.Provider{}}
	for i, name := range []string{"a", "b", "c"} {
		w.clouds[name] = &providertest.Cloud{Latency: 20 * time.Millisecond, Capabilities: provider.Capabilities{SettleWindow: 3 * time.Second}}
		config.Providers[name] = w.clouds[name].Provider(reconciletest.ClusterID)
		config.Objects = append(config.Objects,
			reconciletest.ProviderObject(name), reconciletest.NetworkObject(name, name, fmt.Sprintf("10.%d.0.0/24", 88+i), true))
	}
	config.Instances = func() (all []reconciletest.Instance) {
		for _, cloud := range w.clouds {
			all = append(all, (&world{cloud: cloud}).instances()...)
		}
		return all
	}
	reconciletest.Run(t, config, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		f(ctx, w)
	})
}

// withProviders gives a pool several providers. The policy "spread" (the default) distributes the slots evenly, and "fallback" uses a
// later provider only when the earlier ones have no capacity.
func withProviders(policy string, providers ...string) func(*provisionrv1.PoolSpec) {
	return func(s *provisionrv1.PoolSpec) { s.Provider, s.Providers, s.ProviderPolicy = "", providers, policy }
}

// layout lists the instances that exist, as SLOT@CLOUD.
func (w *threeClouds) layout() string {
	var all []string
	for name, cloud := range w.clouds {
		for _, i := range cloud.Instances() {
			all = append(all, i.Request.GetSlot()+"@"+name)
		}
	}
	slices.Sort(all)
	return strings.Join(all, " ")
}

// waitForLayout waits until a pool is ready with exactly these instances.
func (w *threeClouds) waitForLayout(pool, want string) time.Duration {
	ready := w.PoolReady(pool, len(strings.Fields(want)))
	return w.Until("the instances are "+want, func(s *state.Snapshot) bool { return ready(s) && w.layout() == want })
}

// records counts all machines that a pool has had, including recently deleted ones.
func (w *threeClouds) records(pool string) int { return len(slices.Collect(w.Read().MachinesOf(pool))) }

func TestSlotsSpreadOverProvidersAndTheirZones(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		w.Start(ctx, nil)
		w.Pool("db", 4, withProviders("spread", "a", "b"), func(s *provisionrv1.PoolSpec) {
			s.Hardware = &provisionrv1.Hardware{Types: []string{"s1.small"}}
			s.Placement = &provisionrv1.Placement{Zones: []string{"sim-a", "sim-b"}}
			s.PerProvider = map[string]*provisionrv1.ProviderSettings{"b": {Types: []string{"s1.medium"}}}
		})
		w.waitForLayout("db", "db-1@a db-2@b db-3@a db-4@b")
		var got []string
		for _, m := range w.Machines("db") {
			got = append(got, m.GetStatus().GetLaunch().GetChoice().GetType()+" "+m.GetStatus().GetLaunch().GetChoice().GetZone())
		}
		if want := []string{"s1.small sim-a", "s1.medium sim-a", "s1.small sim-b", "s1.medium sim-b"}; !slices.Equal(got, want) {
			t.Errorf("the slots have %q, want %q", got, want)
		}
		if pins := w.Read().Pool("db").GetImages(); len(pins) != 2 {
			t.Errorf("the pinned images are %v, want one for each provider", pins)
		}
	})
}

func TestAddedProviderGetsItsSlots(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		w.Start(ctx, nil)
		w.Pool("web", 4)
		w.waitForLayout("web", "web-1@a web-2@a web-3@a web-4@a")
		w.Pool("web", 4, withProviders("", "a", "b"))
		w.waitForLayout("web", "web-1@a web-2@b web-3@a web-4@b")
		// With fallback, a machine may stay at any listed provider, so nothing moves until a is removed from the list.
		w.Pool("web", 4, withProviders("fallback", "c", "b", "a"))
		time.Sleep(20 * time.Minute)
		if n := w.records("web"); n != 6 {
			t.Errorf("there were %d machines, want the first four and two replacements:\n%s", n, w.Describe())
		}
		w.Pool("web", 4, withProviders("fallback", "c", "b"))
		w.waitForLayout("web", "web-1@c web-2@b web-3@c web-4@b")
	})
}

// Safeguard: A change of a pool's providers replaces only the machines that have to move.
func TestChangedProvidersReplaceOnlyTheSurplus(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		w.Start(ctx, nil)
		w.Pool("db", 6, withProviders("spread", "a", "b"))
		w.waitForLayout("db", "db-1@a db-2@b db-3@a db-4@b db-5@a db-6@b")
		w.Pool("db", 6, withProviders("spread", "a", "b", "c"))
		w.waitForLayout("db", "db-1@a db-2@b db-3@c db-4@b db-5@a db-6@c")
		w.Pool("db", 6, withProviders("spread", "b", "c"))
		w.waitForLayout("db", "db-1@c db-2@b db-3@c db-4@b db-5@b db-6@c")
		if n := w.records("db"); n != 10 {
			t.Errorf("there were %d machines, want the first six and two for each change:\n%s", n, w.Describe())
		}
	})
}

func TestSpreadSlotWaitsForItsProvider(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		w.clouds["b"].SetCapacity("", "", 0)
		w.Start(ctx, nil)
		w.Pool("web", 2, withProviders("spread", "a", "b"))
		time.Sleep(20 * time.Minute)
		if got := w.layout(); got != "web-1@a" || w.records("web") != 2 {
			t.Errorf("the instances are %s:\n%s", got, w.Describe())
		}
	})
}

func TestFallbackTakesWhatIsLeftAtTheFirstProvider(t *testing.T) {
	for name, limit := range map[string]func(*providertest.Cloud){
		"capacity": func(c *providertest.Cloud) { c.SetCapacity("", "", 2) },
		"quota":    func(c *providertest.Cloud) { c.SetQuota(2) },
	} {
		t.Run(name, func(t *testing.T) {
			withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
				limit(w.clouds["a"])
				w.Start(ctx, nil)
				w.Pool("web", 5, withProviders("fallback", "a", "b"))
				took := w.Until("five are ready", w.PoolReady("web", 5))
				if got := w.layout(); strings.Count(got, "@a") != 2 || strings.Count(got, "@b") != 3 || took > 2*time.Minute {
					t.Errorf("after %s the instances are %s, want two at a and three at b", took, got)
				}
			})
		})
	}
}

// Safeguard: A provider that gives no answer causes no fallback to another.
func TestNoFallbackWithoutARefusal(t *testing.T) {
	for _, op := range []string{"list", "resolve", "launch"} {
		t.Run(op, func(t *testing.T) {
			withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
				w.clouds["a"].SetFault(func(called, _ string) error {
					if called == op {
						return provider.Errorf(provider.Unknown, "no answer")
					}
					return nil
				})
				w.Start(ctx, nil)
				w.Pool("web", 1, withProviders("fallback", "a", "b"))
				time.Sleep(40 * time.Minute)
				w.clouds["a"].SetFault(nil)
				w.waitForLayout("web", "web-1@a")
				if n := w.clouds["b"].Calls("launch"); n > 0 {
					t.Errorf("provider b was asked for %d machines", n)
				}
			})
		})
	}
}

func TestFallbackSurvivesTheLeader(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		w.clouds["a"].SetCapacity("", "", 0)
		first := w.Start(ctx, nil)
		w.Pool("web", 1, withProviders("fallback", "a", "b"))
		w.Until("the slot falls back", func(s *state.Snapshot) bool { return s.Slot("web-1").GetFallback() == "b" })
		first.Kill()
		<-first.Done()
		w.Start(ctx, nil)
		w.waitForLayout("web", "web-1@b")
		if n := w.records("web"); n != 2 {
			t.Errorf("there were %d machines, want one at each provider", n)
		}
	})
}

// Safeguard: Fallback does not pile up machines when every provider is sold out.
func TestSoldOutEverywhere(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		w.clouds["a"].SetCapacity("", "", 0)
		w.clouds["b"].SetCapacity("", "", 0)
		w.Start(ctx, nil)
		w.Pool("web", 1, withProviders("fallback", "a", "b"))
		for range 18 {
			time.Sleep(10 * time.Minute)
			if n := w.records("web"); n > 10 {
				t.Fatalf("the slot has %d records:\n%s", n, w.Describe())
			}
		}
		if n := w.clouds["c"].Calls("launch") + w.clouds["c"].Calls("resolve"); n > 0 {
			t.Errorf("provider c, which the pool does not name, was asked %d times", n)
		}
		w.clouds["a"].SetCapacity("", "", -1)
		w.waitForLayout("web", "web-1@a")
	})
}

// Safeguard: A slot that has data waits at its disks' provider instead of falling back.
func TestSlotStaysWithItsKeptDisks(t *testing.T) {
	withThreeClouds(t, func(ctx context.Context, w *threeClouds) {
		a, b := w.clouds["a"], w.clouds["b"]
		a.SetCapacity("", "", 0)
		w.Start(ctx, nil)
		w.Pool("db", 1, withKeptDisk(2), withProviders("fallback", "a", "b"))
		w.waitForLayout("db", "db-1@b")
		a.SetCapacity("", "", -1)
		b.SetCapacity("", "", 0)
		w.Pool("db", 0, withKeptDisk(2), withProviders("fallback", "a", "b"))
		w.Until("the slot is gone", func(s *state.Snapshot) bool { return s.Slot("db-1") == nil })
		w.Pool("db", 1, withKeptDisk(2), withProviders("fallback", "a", "b"))
		time.Sleep(15 * time.Minute)
		if got := w.layout(); got != "" {
			t.Errorf("the instances are %s, but the data is at b", got)
		}
		b.SetCapacity("", "", -1)
		w.waitForLayout("db", "db-1@b")
	})
}
