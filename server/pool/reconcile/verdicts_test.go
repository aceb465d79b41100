package reconcile_test

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
)

// whileBehind runs f with a ready pool of four while a server is "behind": so overloaded that agents may not get through to it. The
// leader must then postpone decisions that are based on timeouts.
func whileBehind(t *testing.T, f func(*world)) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 4)
		w.Until("the pool is ready", w.Ready("web", 4))
		w.SetBehind(true)
		f(w)
	})
}

// expectUnreachable waits for the given time, and then checks how many machines have been marked unreachable.
func (w *world) expectUnreachable(t *testing.T, after time.Duration, want int) {
	t.Helper()
	if time.Sleep(after); w.events("MachineUnreachable") != want {
		t.Fatalf("%d machines were called unreachable, want %d", w.events("MachineUnreachable"), want)
	}
}

// Two agents disconnect during the overload, and web-1 returns. When the overload ends, only web-2 is marked unreachable.
func TestOnlyTheDeadAreUnreachableAfterAServerWasBehind(t *testing.T) {
	whileBehind(t, func(w *world) {
		c := cutOff(w, "web-1", "web-2")
		w.expectUnreachable(t, 5*time.Minute, 0)
		c.set("web-1", false)
		time.Sleep(10 * time.Second)
		w.SetBehind(false)
		w.expectUnreachable(t, time.Second, 1)
	})
}

// A decision is postponed by ten minutes at most.
func TestServerThatStaysBehindNoticesADeadMachine(t *testing.T) {
	whileBehind(t, func(w *world) {
		cutOff(w, "web-1")
		w.expectUnreachable(t, 13*time.Minute, 1)
	})
}

// If the provider confirms that the instance is gone, the overload is not the cause, so the decision is not postponed.
func TestServerThatIsBehindBelievesTheProvider(t *testing.T) {
	whileBehind(t, func(w *world) {
		w.change("web-1", func(*providertest.Instance) (remove bool) { return true })
		w.expectUnreachable(t, 3*time.Minute, 1)
	})
}

// While it is unknown whether web-4 is down, no other machine may be interrupted.
func TestNoTurnBeginsBesideAMachineInDoubt(t *testing.T) {
	whileBehind(t, func(w *world) {
		c := cutOff(w, "web-4")
		time.Sleep(3 * time.Minute)
		before := w.Read().Slot("web-1").GetHolder()
		replaced := func(s *state.Snapshot) bool { return s.Slot("web-1").GetHolder() != before }
		w.Pool("web", 4, func(s *provisionrv1.PoolSpec) { s.Hardware = &provisionrv1.Hardware{Cpus: 2} })
		if time.Sleep(3 * time.Minute); replaced(w.Read()) {
			t.Error("web-1 was replaced while web-4 may be down")
		}
		c.set("web-4", false)
		w.Until("web-1 is replaced", replaced)
	})
}

// The machine misses its boot deadline of ten minutes, but is not failed, because the delay may be the server's.
func TestBootDeadlineWaitsForAServerThatIsBehind(t *testing.T) {
	whileBehind(t, func(w *world) {
		w.SetBoot(12 * time.Minute)
		w.Pool("db", 1)
		if time.Sleep(13 * time.Minute); !w.PoolReady("db", 1)(w.Read()) {
			t.Errorf("the machine that was heard late is not ready:\n%s", w.Describe())
		}
	})
}

func TestRolloutDeadlineWaitsForAServerThatIsBehind(t *testing.T) {
	whileBehind(t, func(w *world) {
		cutOff(w, "web-1", "web-2", "web-3", "web-4")
		w.Pool("web", 4, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/x"}} })
		halted := func(s *state.Snapshot) bool { return s.Pool("web").GetRollout().GetHalted() != "" }
		if time.Sleep(11 * time.Minute); halted(w.Read()) {
			t.Error("the rollout is halted for the servers' delay")
		}
		w.SetBehind(false)
		w.Until("the rollout is halted", halted)
	})
}

// A machine has left its pool's DNS names because its peers cannot reach it. A later probe in which no peer could be asked would
// normally bring it back, but is ignored during an overload.
func TestServerThatIsBehindReturnsNoDeadMachineToItsNames(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		s.ports.Store(&planner.PortProbe{ByPeer: true})
		s.Until("it has left its names", func(*state.Snapshot) bool { return !s.status().GetStillServes() })
		s.SetBehind(true)
		s.ports.Store(&planner.PortProbe{})
		if time.Sleep(time.Minute); s.status().GetStillServes() {
			t.Error("it is back in its names, only because its peers were not heard in time")
		}
	})
}
