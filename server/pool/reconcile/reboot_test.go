package reconcile_test

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/errs"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/state"
)

// Every machine that needs a reboot gets exactly one, one machine at a time, at whichever step the leader crashes.
func TestCoordinatedReboots(t *testing.T) {
	for _, crash := range []string{"", "reboot.before", "reboot.committed", "reboot.called"} {
		t.Run("crash at "+crash, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				crashes := map[string]bool{}
				w.Keep(ctx, func(s *reconciletest.Server, point string) {
					if point == crash && !crashes[point] {
						crashes[point] = true
						s.Kill()
					}
				})
				w.Pool("web", 3, func(s *provisionrv1.PoolSpec) { s.OsPolicy = &provisionrv1.OsPolicy{Reboot: "coordinated"} })
				w.Until("three machines are ready", w.Ready("web", 3))
				w.SetReboots(reconciletest.Reboots{
					Required: func(_ string, boots int) string { return []string{"a new kernel", ""}[min(boots, 1)] },
					Takes:    20 * time.Second,
				})
				w.Until("all have booted", func(s *state.Snapshot) bool {
					away := 0
					connected, _ := w.Connected()
					for _, m := range w.Machines("web") {
						if !connected[m.GetMetadata().GetName()] {
							away++
						}
					}
					if away > 1 {
						t.Fatalf("%d machines are away at once:\n%s", away, w.Describe())
					}
					return w.events("RebootDone") == 3 && w.Ready("web", 3)(s)
				})
				time.Sleep(20 * time.Minute)
				for _, m := range w.Machines("web") {
					if n := w.Boots(m.GetMetadata().GetName()); n != 1 {
						t.Errorf("%s has booted %d times, want 1", m.GetSpec().GetSlot(), n)
					}
				}
				if crash != "" && !crashes[crash] {
					t.Errorf("the leader never came to %s", crash)
				}
			})
		})
	}
}

// A machine that ignores its reboot request becomes degraded. No second reboot begins, on it or on another machine.
func TestRebootThatDoesNotHappen(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Keep(ctx, nil)
		w.Pool("web", 2, func(s *provisionrv1.PoolSpec) { s.OsPolicy = &provisionrv1.OsPolicy{Reboot: "coordinated"} })
		w.Until("two machines are ready", w.Ready("web", 2))
		ignored := func(slot string) bool { return slot == "web-1" }
		w.SetReboots(reconciletest.Reboots{
			Required: func(slot string, _ int) string {
				if slot == "web-1" {
					return "a new kernel"
				}
				return ""
			},
			Ignored: ignored,
		})
		w.Until("it is asked", func(*state.Snapshot) bool { return w.events("RebootBegun") == 1 })
		w.SetReboots(reconciletest.Reboots{Required: func(string, int) string { return "a new kernel" }, Ignored: ignored})
		w.Until("it is given up", func(s *state.Snapshot) bool {
			return s.MachineNamed("web-1").GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DEGRADED
		})
		time.Sleep(40 * time.Minute)
		if phase := w.Read().MachineNamed("web-1").GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_DEGRADED {
			t.Errorf("forty minutes later it is %s, want degraded", phase)
		}
		if n := w.events("RebootBegun"); n != 1 {
			t.Errorf("%d reboots were begun, want 1", n)
		}
		if w.events("RebootOverdue") != 1 {
			t.Error("no event says that it is overdue")
		}
		// An operator reboots web-1. It still reports that it needs a reboot, but gets at most one a day.
		w.SetReboots(reconciletest.Reboots{Required: func(string, int) string { return "a new kernel" }, Takes: 5 * time.Second})
		w.Bounce(w.Read().MachineNamed("web-1").GetMetadata().GetName())
		w.Until("it is ready again", w.Ready("web", 2))
		time.Sleep(time.Hour)
		if n := w.events("RebootBegun"); n != 2 {
			t.Errorf("%d reboots were begun: web-1 is not asked for another so soon, and web-2 once", n)
		}
	})
}

// mute agents never answer a request to reboot, whether they obey it or not.
type mute struct {
	reconcile.Agents
	obey bool
}

func (m mute) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	if ask.GetReboot() == nil {
		return m.Agents.Ask(ctx, id, ask)
	}
	if m.obey {
		_, _ = m.Agents.Ask(ctx, id, ask)
	}
	return nil, errs.New(errs.Timeout, "no answer")
}

// An unanswered reboot request causes a RebootDelayed warning only if the machine stays up. A machine that reboots may simply have had
// no time to answer.
func TestRebootIsDelayedOnlyIfTheMachineStaysUp(t *testing.T) {
	for obey, want := range map[bool]int{true: 0, false: 1} {
		inWorld(t, func(ctx context.Context, w *world) {
			w.Loop = func(c *reconcile.Config) { c.Agents = mute{w.World, obey} }
			w.Keep(ctx, nil)
			w.Pool("web", 1, func(s *provisionrv1.PoolSpec) { s.OsPolicy = &provisionrv1.OsPolicy{Reboot: "coordinated"} })
			w.Until("it is ready", w.Ready("web", 1))
			w.SetReboots(reconciletest.Reboots{Required: func(string, int) string { return "a new kernel" }, Takes: 20 * time.Second})
			w.Until("it is asked", func(*state.Snapshot) bool { return w.events("RebootBegun") == 1 })
			time.Sleep(5 * time.Minute)
			if got := w.events("RebootDelayed"); got != want {
				t.Errorf("with an agent that obeys (%v): got %d warnings, want %d", obey, got, want)
			}
		})
	}
}
