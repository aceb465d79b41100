package reconcile_test

import (
	"context"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

func spot(s *provisionrv1.PoolSpec) { s.Spot = &provisionrv1.Spot{} }

func withBeforeLeaving(s *provisionrv1.PoolSpec) {
	s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"/bin/drain"}}
}

func withReturnToSpot(s *provisionrv1.PoolSpec) {
	s.Spot = &provisionrv1.Spot{Fallback: true, ReturnAfter: durationpb.New(5 * time.Minute)}
}

// spotWorld is the fixture for tests of spot machines, which the provider can take back (reclaim) at short notice. It fakes the agents'
// beforeLeaving command, which runs while a machine drains and lasts for takes.
type spotWorld struct {
	*world
	t      *testing.T
	server *reconciletest.Server
	takes  time.Duration
	// begun holds the machines that have started the command.
	begun sync.Map
}

func inSpotWorld(t *testing.T, f func(ctx context.Context, w *spotWorld)) {
	t.Parallel()
	inWorld(t, func(ctx context.Context, inner *world) {
		w := &spotWorld{world: inner, t: t, takes: 10 * time.Second}
		w.Loop = func(c *reconcile.Config) { c.Agents = w }
		w.server = w.Start(ctx, nil)
		f(ctx, w)
	})
}

func (w *spotWorld) Ask(ctx context.Context, id string, ask *agentv1.Ask) (*agentv1.Answer, error) {
	if ask.GetTask() == nil {
		return w.World.Ask(ctx, id, ask)
	}
	w.begun.Store(id, true)
	select {
	case <-time.After(w.takes):
		return &agentv1.Answer{Kind: &agentv1.Answer_Task{Task: &agentv1.TaskResult{}}}, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (w *spotWorld) applyAndWait(size uint32, changes ...func(*provisionrv1.PoolSpec)) {
	w.Pool("web", size, changes...)
	w.Until("the pool is ready", w.Ready("web", int(size)))
}

func (w *spotWorld) must(c *raftlogv1.Command) {
	w.t.Helper()
	if err := w.Do(c); err != nil {
		w.t.Fatal(err)
	}
}

// reclaim records a spot notice from a machine's agent, which the provider's lists do not show, and deletes the instance two minutes
// later.
func (w *spotWorld) reclaim(slot string) (id string) {
	id = w.Read().Slot(slot).GetHolder()
	notice := &provisionrv1.Notice{Kind: provider.NoticeSpot, At: timestamppb.New(time.Now().Add(2 * time.Minute)), FromAgent: true}
	w.must(&raftlogv1.Command{Kind: &raftlogv1.Command_RecordNotice{RecordNotice: &raftlogv1.RecordNotice{Id: id, Notice: notice}}})
	time.AfterFunc(2*time.Minute, func() { w.cloud.Remove(reconciletest.ClusterID, id) })
	return id
}

func (w *spotWorld) drains(id string) bool {
	_, begun := w.begun.Load(id)
	return begun && w.Read().Machine(id).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_DRAINING
}

func (w *spotWorld) replaced(slot, old string) func(*state.Snapshot) bool {
	return func(s *state.Snapshot) bool {
		return s.Slot(slot).GetHolder() != old && poolview.Serves(s.MachineNamed(slot))
	}
}

// refuseSpot makes the cloud have no spot capacity.
func (w *world) refuseSpot() {
	w.cloud.SetFault(func(op, id string) error {
		if op == "launch" && state.IsSpot(w.Read().Machine(id)) {
			return provider.Errorf(provider.NoCapacity, "sold out")
		}
		return nil
	})
}

func (w *spotWorld) onDemand() (n int) {
	for _, i := range w.cloud.Instances() {
		if !i.Request.GetChoice().GetSpot() {
			n++
		}
	}
	return n
}

// Safeguard: A reclaimed machine drains at once, in spite of budgets, pauses and holds.
func TestNothingDelaysTheDrainOfAReclaimedPool(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.applyAndWait(4, spot, withBeforeLeaving)
		w.SetBoot(time.Minute)
		w.pause(t, "by a user")
		w.must(&raftlogv1.Command{Kind: &raftlogv1.Command_HoldMachine{HoldMachine: &raftlogv1.HoldMachine{
			Id: w.Read().Slot("web-1").GetHolder(), Until: timestamppb.New(time.Now().Add(time.Hour)),
		}}})
		doomed := []string{w.reclaim("web-1"), w.reclaim("web-2"), w.reclaim("web-3"), w.reclaim("web-4")}
		time.Sleep(2 * time.Second)
		if slices.ContainsFunc(doomed, func(id string) bool { return !w.drains(id) }) || len(w.cloud.Instances()) != 8 {
			t.Fatalf("want four machines that drain and four replacements, got\n%s", w.Describe())
		}
		time.Sleep(45 * time.Second)
		if s := w.Read(); s.Slot("web-2").GetHolder() != doomed[1] || s.Machine(doomed[1]).GetStatus().GetNotice() == nil {
			t.Errorf("a machine has lost its own name before its replacement is up, or the lists have cleared its notice:\n%s", w.Describe())
		}
		w.Until("all are replaced", w.Ready("web", 4))
		if left, failed := w.events("MachineLeft"), w.events("LeaveFailed"); left != 4 || failed != 0 {
			t.Errorf("beforeLeaving succeeded %d times and failed %d times, want 4 and 0", left, failed)
		}
	})
}

// The machine has got one change in a first wave, and a second change has not reached it.
func TestAReclaimedMachineBetweenTwoChangesIsReplacedInTime(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.applyAndWait(3, spot)
		w.Pool("web", 3, spot, withFiles(1))
		w.must(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{ReleaseGeneration: &raftlogv1.ReleaseGeneration{
			Pool: "web", Generation: 2, Machines: []string{w.Read().Slot("web-1").GetHolder()},
		}}})
		w.pause(t, "by a user")
		w.Pool("web", 3, spot, withFiles(2))
		if took := w.Until("web-1 is replaced", w.replaced("web-1", w.reclaim("web-1"))); took >= 2*time.Minute {
			t.Errorf("that took %s, want less than the provider's notice", took)
		}
	})
}

// A draining machine normally waits 30 seconds for DNS caches before it runs beforeLeaving. A spot notice in the provider's list ends
// that wait.
func TestAListedNoticeCutsTheWaitOfADrainShort(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.applyAndWait(2, spot, withBeforeLeaving)
		id := w.Read().Slot("web-2").GetHolder()
		w.Pool("web", 1, spot, withBeforeLeaving)
		w.Until("web-2 is out of the names", func(s *state.Snapshot) bool { return !poolview.Serves(s.Machine(id)) })
		w.cloud.Change(id, func(i *providertest.Instance) bool {
			i.Notice = &provisionrv1.Notice{Kind: provider.NoticeSpot}
			return false
		})
		if took := w.Until("it runs beforeLeaving", func(*state.Snapshot) bool { return w.drains(id) }); took > 15*time.Second {
			t.Errorf("that took %s, want the time of one list", took)
		}
	})
}

// Safeguard: A pool's last machine, if reclaimed, serves for as long as it can still drain in time.
func TestTheLastMachineServesWhileItsDrainStillFits(t *testing.T) {
	for name, c := range map[string]struct{ boot, serves time.Duration }{
		"until its replacement is up":  {boot: time.Minute, serves: time.Minute},
		"until a TTL before its death": {boot: 3 * time.Minute, serves: 80 * time.Second}, // 120 s - 30 s TTL - 10 s slack
	} {
		t.Run(name, func(t *testing.T) {
			inSpotWorld(t, func(_ context.Context, w *spotWorld) {
				w.applyAndWait(1, spot)
				w.SetBoot(c.boot)
				id := w.reclaim("web-1")
				took := w.Until("it leaves the names", func(s *state.Snapshot) bool { return !poolview.Serves(s.Machine(id)) })
				if took < c.serves-time.Second || took > c.serves+5*time.Second {
					t.Errorf("it served for %s, want %s", took, c.serves)
				}
				w.Until("it is replaced", w.Ready("web", 1))
			})
		})
	}
}

// Safeguard: A reclaimed machine with a kept disk drains, and is replaced with the same disk without waiting for the cloud.
func TestKeptDisksDoNotWaitForTheCloud(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.applyAndWait(1, spot, withBeforeLeaving, withKeptDisk(2))
		disk := w.disks(t)["web-1"].GetId()
		took := w.Until("it is replaced", w.replaced("web-1", w.reclaim("web-1")))
		if took < 30*time.Second || took > time.Minute || w.events("MachineLeft") != 1 || w.disks(t)["web-1"].GetId() != disk {
			t.Errorf("replaced after %s, want a TTL, a command and a launch with the same disk:\n%s", took, w.Describe())
		}
	})
}

// beforeLeaving would take an hour, but the provider takes the machine after two minutes. The replacement must then start, with a
// warning.
func TestADeadMachineIsNotWaitedFor(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.takes = time.Hour
		w.applyAndWait(1, spot, withBeforeLeaving, withKeptDisk(2))
		took := w.Until("it is replaced", w.replaced("web-1", w.reclaim("web-1")))
		if took < 2*time.Minute || took > 3*time.Minute || w.events("LeaveFailed") != 1 {
			t.Errorf("replaced after %s with %d warnings, want soon after its end with one", took, w.events("LeaveFailed"))
		}
	})
}

// Safeguard: With repairDisabled, a reclaimed machine is only drained.
func TestRepairDisabledOnlyDrainsAReclaimedMachine(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.applyAndWait(2, spot, withBeforeLeaving, func(s *provisionrv1.PoolSpec) { s.Safety.RepairDisabled = true })
		id := w.reclaim("web-1")
		time.Sleep(10 * time.Minute)
		if !w.drains(id) || w.cloud.Calls("terminate") > 0 || len(w.Machines("web")) != 2 || !strings.Contains(w.Describe(), "repairDisabled") {
			t.Fatalf("want it drained and kept, and the reason shown, got\n%s", w.Describe())
		}
		w.Remove("machines", id)
		w.Until("it is replaced", w.Ready("web", 2))
	})
}

// After a reclaim, that instance type is tried last for ten minutes, even by a new leader.
func TestReclaimedCapacityComesLast(t *testing.T) {
	inSpotWorld(t, func(ctx context.Context, w *spotWorld) {
		both := withTypes("s1.small", "s1.medium")
		expect := func(slot, want string) {
			t.Helper()
			if got := w.Read().MachineNamed(slot).GetStatus().GetLaunch().GetChoice().GetType(); got != want {
				t.Errorf("%s is of type %s, want %s", slot, got, want)
			}
		}
		w.applyAndWait(1, spot, both)
		w.Until("it is replaced", w.replaced("web-1", w.reclaim("web-1")))
		expect("web-1", "s1.medium")
		time.Sleep(3 * time.Minute)
		w.server.Kill()
		<-w.server.Done()
		w.Start(ctx, nil)
		w.applyAndWait(2, spot, both)
		expect("web-2", "s1.medium")
		if took := w.Until("it is replaced", w.replaced("web-2", w.reclaim("web-2"))); took > time.Minute {
			t.Errorf("with every choice avoided, the replacement took %s", took)
		}
		w.Until("the old one is gone", w.Ready("web", 2))
		time.Sleep(11 * time.Minute)
		w.applyAndWait(3, spot, both)
		expect("web-3", "s1.small")
	})
}

// Safeguard: On-demand machines return to spot one at a time, and stay while there is no spot capacity.
func TestFallbacksReturnToSpotOneAtATime(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.refuseSpot()
		w.applyAndWait(3, withReturnToSpot, withTypes("s1.small"))
		before, created := w.cloud.Instances(), w.events("MachineCreated")
		time.Sleep(40 * time.Minute)
		same := slices.EqualFunc(before, w.cloud.Instances(), func(a, b providertest.Instance) bool { return a.ProviderID == b.ProviderID })
		if tries := w.events("MachineCreated") - created; !same || tries != 2 || w.events("LaunchDelayed") > 0 {
			t.Fatalf("without spot capacity: want two quiet tries and the same instances, got %d and\n%s", tries, w.Describe())
		}
		w.cloud.SetFault(nil)
		w.SetBoot(20 * time.Second)
		w.Until("all are spot machines", func(s *state.Snapshot) bool {
			if len(w.cloud.Instances()) > 4 || poolview.Of(s, s.Pool("web")).Available < 2 {
				t.Fatalf("more than one machine is exchanged:\n%s", w.Describe())
			}
			return w.onDemand() == 0 && w.Ready("web", 3)(s)
		})
		if got := w.events("SlotHandedOver"); got != 3 {
			t.Errorf("got %d hand-overs, want 3", got)
		}
	})
}

// Safeguard: A machine that returns to spot capacity hands its backed-up data over.
func TestReturnToSpotHandsDataOver(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.refuseSpot()
		w.applyAndWait(1, withReturnToSpot, func(s *provisionrv1.PoolSpec) { s.Backups = &provisionrv1.Backups{Paths: []string{"/srv"}} })
		time.Sleep(10 * time.Minute)
		w.cloud.SetFault(nil)
		time.Sleep(20 * time.Minute)
		w.Until("a spot machine has a copy", func(s *state.Snapshot) bool { return state.IsSpot(s.Machine(s.Slot("web-1").GetData().GetMachine())) })
		w.Until("it is ready", w.PoolReady("web", 1))
	})
}

// Safeguard: No machine returns to spot without returnAfter, with kept disks, during a pause or outside a window.
func TestWhatKeepsAFallbackOnDemand(t *testing.T) {
	for name, keep := range map[string]func(*spotWorld, *provisionrv1.PoolSpec){
		"no returnAfter": func(_ *spotWorld, s *provisionrv1.PoolSpec) { s.Spot.ReturnAfter = nil },
		"kept disks":     func(_ *spotWorld, s *provisionrv1.PoolSpec) { withKeptDisk(2)(s) },
		"a pause": func(w *spotWorld, _ *provisionrv1.PoolSpec) {
			time.AfterFunc(4*time.Minute, func() { w.pause(t, "by a user") })
		},
		"a closed window": func(_ *spotWorld, s *provisionrv1.PoolSpec) {
			s.Rollout = &provisionrv1.RolloutPolicy{Windows: []*provisionrv1.Window{{From: "12:00", To: "13:00", Timezone: "UTC"}}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inSpotWorld(t, func(_ context.Context, w *spotWorld) {
				w.refuseSpot()
				w.applyAndWait(1, withReturnToSpot, func(s *provisionrv1.PoolSpec) { keep(w, s) })
				w.cloud.SetFault(nil)
				time.Sleep(10 * time.Minute)
				if w.onDemand() != 1 || w.events("MachineCreated") != 1 {
					t.Errorf("want the first machine only, got\n%s", w.Describe())
				}
			})
		})
	}
}

func TestSettingReturnAfterReplacesNoSpotMachine(t *testing.T) {
	inSpotWorld(t, func(_ context.Context, w *spotWorld) {
		w.applyAndWait(1, func(s *provisionrv1.PoolSpec) { s.Spot = &provisionrv1.Spot{Fallback: true} })
		w.applyAndWait(1, withReturnToSpot)
		if time.Sleep(10 * time.Minute); w.events("MachineCreated") != 1 {
			t.Errorf("want the first machine only, got\n%s", w.Describe())
		}
	})
}
