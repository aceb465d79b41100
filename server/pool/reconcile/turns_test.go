package reconcile_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// TestTurnsStayWithinTheBudget applies random changes while leaders die and agents disconnect. Provisionr must never interrupt more
// than maxUnavailable machines at once, and all machines must end up with the last change.
func TestTurnsStayWithinTheBudget(t *testing.T) {
	runs := 500
	if !depth.Full() {
		runs = 6
	}
	for seed := range runs {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runRandomChanges(t, rand.New(rand.NewPCG(uint64(seed), 0))) })
	}
}

func runRandomChanges(t *testing.T, random *rand.Rand) {
	cloud := &providertest.Cloud{}
	budget, size := 1+random.IntN(2), uint32(3+random.IntN(4))
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": cloud.Provider(reconciletest.ClusterID)}, Restart: 3 * time.Second,
		Check: func(w *reconciletest.World) {
			if down := w.Down("web"); len(down) > budget {
				for e := range w.Read().Events(0) {
					t.Log(time.Now().Format("04:05.000"), e.GetTime().AsTime().Format("04:05.000"), e.GetReason(), e.GetMessage())
				}
				t.Fatalf("%v are out of service at once, the budget is %d\n%s", down, budget, w.Describe())
			}
		},
	}, func(ctx context.Context, w *reconciletest.World) {
		files, cpus := 0, uint32(0)
		apply := func() {
			w.Pool("web", size, func(s *provisionrv1.PoolSpec) {
				s.Safety.MaxUnavailable = new(uint32)
				*s.Safety.MaxUnavailable = uint32(budget)
				s.OsPolicy, s.Hardware = &provisionrv1.OsPolicy{Reboot: "coordinated"}, &provisionrv1.Hardware{Cpus: cpus}
				for i := range files {
					s.Files = append(s.Files, &provisionrv1.File{Path: fmt.Sprintf("/etc/%d", i)})
				}
			})
		}
		apply()
		s := w.Start(ctx, nil)
		settled := func(now *state.Snapshot) bool {
			return w.Ready("web", int(size))(now) && poolview.Of(now, now.Pool("web")).Status().GetReady() == size
		}
		w.Until("the pool is ready", settled)
		for range 6 {
			switch random.IntN(6) {
			case 0, 1:
				files++
				apply()
			case 2:
				cpus++
				apply()
			case 3:
				s.Kill()
				<-s.Done()
				s = w.Start(ctx, nil)
			case 4:
				slot := fmt.Sprintf("web-%d", 1+random.IntN(int(size)))
				w.Break(func(name string) bool { return name == slot })
			case 5:
				boots := 1 + random.IntN(2)
				w.SetReboots(reconciletest.Reboots{Takes: 10 * time.Second, Required: func(_ string, had int) string {
					return map[bool]string{true: "a new kernel"}[had < boots]
				}})
			}
			until := time.Now().Add(time.Duration(random.IntN(20000)) * time.Millisecond)
			w.Until("time has passed", func(*state.Snapshot) bool { return !time.Now().Before(until) })
		}
		w.Break(func(string) bool { return false })
		w.Until("all have the last change", func(now *state.Snapshot) bool {
			if now.Pool("web").GetRollout().GetHalted() != "" {
				// Resume the rollout, as an operator would.
				_ = w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: &raftlogv1.SteerRollout{Pool: "web", Halted: new(string)}}})
			}
			return settled(now)
		})
	})
}

// Safeguard: A change that arrives as a turn ends stays within maxUnavailable.
func TestChangeAtTheEndOfATurnStaysWithinTheBudget(t *testing.T) {
	cloud := &providertest.Cloud{}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": cloud.Provider(reconciletest.ClusterID)}, Restart: 30 * time.Second,
		Check: func(w *reconciletest.World) {
			if down := w.Down("web"); len(down) > 1 {
				t.Fatalf("%v are out of service at once", down)
			}
		},
	}, func(ctx context.Context, w *reconciletest.World) {
		apply := func(files ...*provisionrv1.File) {
			w.Pool("web", 3, func(s *provisionrv1.PoolSpec) {
				s.Files, s.Safety.MaxUnavailable, s.Rollout = files, new(uint32(1)), &provisionrv1.RolloutPolicy{Waves: []string{"100%"}}
			})
		}
		// A turn is a machine's permission to restart its services. A second change arrives just before the first turn ends, so that
		// machine restarts again. The next machine must wait for that restart too.
		var late sync.Once
		apply()
		w.Start(ctx, func(_ *reconciletest.Server, point string) {
			if point == "end turn.before" {
				late.Do(func() {
					apply(&provisionrv1.File{Path: "/etc/a"}, &provisionrv1.File{Path: "/etc/b"})
					time.Sleep(2 * time.Second) // A slow disk delays the end of the turn.
				})
			}
		})
		w.Until("the pool is ready", w.Ready("web", 3))
		apply(&provisionrv1.File{Path: "/etc/a"})
		w.Until("the second change is proven", func(s *state.Snapshot) bool { return s.Revision("web", 3).GetProven() })
	})
}

// A service of web-1 crashes after the machine has proven a change, and the agent takes the change back. That halts the rollout if
// others have yet to get the change. Either way, web-1 gets a turn for its other service, and then serves again.
//
// Safeguard: A change that a machine rejects late reaches no further machine.
func TestLateRejectionGetsATurnToGoBack(t *testing.T) {
	for size, halts := range map[uint32]bool{1: false, 3: true} {
		inWorld(t, func(ctx context.Context, w *world) {
			slowly := func(s *provisionrv1.PoolSpec) {
				s.Rollout = &provisionrv1.RolloutPolicy{HealthyFor: durationpb.New(time.Minute)}
			}
			w.Restart = 3 * time.Second
			w.Keep(ctx, nil)
			w.Pool("web", size, slowly)
			w.Until("the pool is ready", w.PoolReady("web", int(size)))
			w.Pool("web", size, slowly, withFiles(1))
			id := w.Read().Slot("web-1").GetHolder()
			w.Until("web-1 has proven the change", func(s *state.Snapshot) bool {
				return s.Machine(id).GetStatus().GetProvenGeneration() == 2 && s.Machine(id).GetStatus().GetTurn() == nil
			})
			time.Sleep(5 * time.Second)
			w.RejectChange(id)
			time.Sleep(5 * time.Minute)
			s := w.Read()
			if halted := s.Pool("web").GetRollout().GetHalted() != ""; halted != halts {
				t.Errorf("size %d: halted: got %t, want %t", size, halted, halts)
			}
			m := s.Machine(id)
			if waits := m.GetStatus().GetAgent().GetInterrupts(); len(waits) > 0 || m.GetStatus().GetTurn() != nil || !poolview.InNames(s, m) {
				t.Errorf("size %d: web-1 waits for %q, or is not back in service:\n%s", size, waits, w.Describe())
			}
			if n := w.events("TurnBegun"); n != 2 {
				t.Errorf("size %d: got %d turns, want the two of web-1", size, n)
			}
		})
	}
}
