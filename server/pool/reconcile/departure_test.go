package reconcile_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// handOvers are agents that record what each beforeLeaving command precedes.
type handOvers struct {
	reconcile.Agents
	mu       sync.Mutex
	purposes []string
}

func (h *handOvers) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	if ask.GetTask() == nil {
		return h.Agents.Ask(ctx, id, ask)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.purposes = append(h.purposes, ask.GetTask().GetEnvironment()["PROVISIONR_LEAVING_FOR"])
	return &agentv1.Answer{}, nil
}

// Safeguard: A machine leaves the shared names, waits for cached answers and hands over before it is restarted or rebooted.
func TestDeparture(t *testing.T) {
	restart := func(w *world, size uint32) error {
		w.Pool("web", size, withBeforeLeaving, withFiles(1))
		return nil
	}
	reboot := func(w *world, _ uint32) (err error) {
		for _, m := range w.Machines("web") {
			request := &raftlogv1.RequestReboot{Id: m.GetMetadata().GetName(), BootId: m.GetStatus().GetAgent().GetBootId(), Reason: "asked"}
			err = errors.Join(err, w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_RequestReboot{RequestReboot: request}}))
		}
		return err
	}
	rebootAtOnce := func(w *world, _ uint32) (err error) {
		for _, m := range w.Machines("web") {
			begin := &raftlogv1.BeginReboot{
				Id: m.GetMetadata().GetName(), BootId: m.GetStatus().GetAgent().GetBootId(), AtOnce: true, Deadline: timestamppb.New(time.Now().Add(time.Hour)),
			}
			err = errors.Join(err, w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginReboot{BeginReboot: begin}}))
		}
		return err
	}
	for name, tt := range map[string]struct {
		size      uint32
		interrupt func(*world, uint32) error
		waits     bool
		purposes  []string
	}{
		"restarts":        {2, restart, true, []string{"change", "change"}},
		"reboots":         {2, reboot, true, []string{"reboot", "reboot"}},
		"reboots at once": {2, rebootAtOnce, false, nil},
		"a lone restart":  {1, restart, false, []string{"change"}},
		"a lone reboot":   {1, reboot, false, []string{"reboot"}},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				agents := &handOvers{Agents: w.World}
				w.Loop, w.Restart = func(c *reconcile.Config) { c.Agents = agents }, 3*time.Second
				w.SetReboots(reconciletest.Reboots{Takes: 20 * time.Second})
				w.Keep(ctx, nil)
				w.Pool("web", tt.size, withBeforeLeaving)
				w.Until("the pool is ready", w.PoolReady("web", int(tt.size)))
				if err := tt.interrupt(w, tt.size); err != nil {
					t.Fatal(err)
				}
				start, listed, interrupted := time.Now(), map[string]time.Time{}, map[string]bool{}
				w.Until("all were interrupted", func(s *state.Snapshot) bool {
					if poolview.BestStanding(s, "web") == poolview.Unlisted {
						t.Fatalf("the pool's name is empty:\n%s", w.Describe())
					}
					for _, m := range w.Machines("web") {
						id := m.GetMetadata().GetName()
						if poolview.InNames(s, m) {
							listed[id] = time.Now()
						}
						if !w.Interrupted(id) {
							continue
						}
						if tt.waits && time.Since(listed[id]) < 2*time.Second {
							t.Fatalf("%s is interrupted while clients have its address", m.GetSpec().GetSlot())
						}
						interrupted[id] = true
					}
					return len(interrupted) == int(tt.size)
				})
				if took := time.Since(start); !tt.waits && took >= 3*time.Second {
					t.Errorf("it took %s, although no client could gain by a wait", took)
				}
				w.Until("all are back in the name", func(s *state.Snapshot) bool {
					return !slices.ContainsFunc(w.Machines("web"), func(m *provisionrv1.Machine) bool { return poolview.StandingOf(m) != poolview.InService })
				})
				agents.mu.Lock()
				defer agents.mu.Unlock()
				if !slices.Equal(agents.purposes, tt.purposes) {
					t.Errorf("beforeLeaving ran before %q, want %q", agents.purposes, tt.purposes)
				}
			})
		})
	}
}

// leavingMachine changes a new pool, and returns the ID of its first machine once that has left the shared names.
func leavingMachine(ctx context.Context, w *world, size uint32) string {
	w.Restart = 20 * time.Second
	w.Keep(ctx, nil)
	w.Pool("web", size)
	w.Until("the pool is ready", w.PoolReady("web", int(size)))
	w.Pool("web", size, withFiles(1))
	id := w.Read().Slot("web-1").GetHolder()
	w.Until("web-1 leaves", func(s *state.Snapshot) bool { return poolview.StandingOf(s.Machine(id)) == poolview.HandedOver })
	return id
}

// Safeguard: A pool that shrinks during a turn keeps the machine that has the clients, until the other is back.
func TestShrinkingWaitsForATurn(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		id := leavingMachine(ctx, w, 2)
		w.Pool("web", 1, withFiles(1))
		w.Until("one machine is left", func(s *state.Snapshot) bool {
			if w.Interrupted(id) && poolview.InNames(s, s.Machine(id)) {
				t.Fatalf("the name has a machine that is restarting:\n%s", w.Describe())
			}
			return w.PoolReady("web", 1)(s) && s.Machine(id).GetStatus().GetTurn() == nil
		})
	})
}

func TestTurnIsGivenBackWhenANeighbourUsesUpTheBudget(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		id := leavingMachine(ctx, w, 3)
		hold := &raftlogv1.HoldMachine{Id: w.Read().Slot("web-2").GetHolder(), Until: timestamppb.New(time.Now().Add(time.Hour)), Force: true}
		if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_HoldMachine{HoldMachine: hold}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if w.Interrupted(id) || !poolview.InNames(w.Read(), w.Read().Machine(id)) {
			t.Errorf("two machines are out of service:\n%s", w.Describe())
		}
	})
}

func TestHoldEndsATurnThatHasInterruptedNothing(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		id := leavingMachine(ctx, w, 2)
		hold := &raftlogv1.HoldMachine{Id: id, Until: timestamppb.New(time.Now().Add(time.Hour)), Stays: true}
		if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_HoldMachine{HoldMachine: hold}}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if m := w.Read().Machine(id); m.GetStatus().GetTurn() != nil || !poolview.InNames(w.Read(), m) {
			t.Errorf("the held machine is not back in the name:\n%s", w.Describe())
		}
	})
}

// endless are agents whose beforeLeaving command never ends.
type endless struct{ reconcile.Agents }

func (e endless) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	if ask.GetTask() == nil {
		return e.Agents.Ask(ctx, id, ask)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// The agent goes silent before its command has begun, or while it runs. The change has touched nothing, so it is not blamed.
func TestSilenceEndsATurnThatHasInterruptedNothing(t *testing.T) {
	for _, after := range []time.Duration{0, 10 * time.Second} {
		inWorld(t, func(ctx context.Context, w *world) {
			w.Loop = func(c *reconcile.Config) { c.Agents = endless{w.World} }
			w.Keep(ctx, nil)
			w.Pool("web", 2, withBeforeLeaving)
			w.Until("the pool is ready", w.PoolReady("web", 2))
			w.Pool("web", 2, withBeforeLeaving, withFiles(1))
			id := w.Read().Slot("web-1").GetHolder()
			w.Until("web-1 leaves", func(s *state.Snapshot) bool { return s.Machine(id).GetStatus().GetTurn() != nil })
			time.Sleep(after)
			w.Break(func(slot string) bool { return slot == "web-1" })
			time.Sleep(time.Minute)
			status := w.Read().Machine(id).GetStatus()
			if status.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE || status.GetTurn() != nil || w.events("RolloutHalted") > 0 {
				t.Errorf("silent after %s: want web-1 unreachable without a turn, and no halt:\n%s", after, w.Describe())
			}
		})
	}
}
