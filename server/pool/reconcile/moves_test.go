package reconcile_test

import (
	"cmp"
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
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// moveFixture is a fixture for moving a pool between the fake providers a, b, c and broken, where services never start. It begins with a pool
// web of three ready machines at a.
type moveFixture struct {
	*world
	t      *testing.T
	clouds map[string]*providertest.Cloud
	base   specChange
	// minReady is how many slots must have a ready machine at all times, and maxInstances how many instances may exist.
	minReady, maxInstances int
}

type specChange = func(*provisionrv1.PoolSpec)

// plain, quorum and withData are the kinds of pool that the tests move: stateless, a quorum whose members change one at a time, and a
// pool with a data disk that must be copied.
func plain(*provisionrv1.PoolSpec)    {}
func quorum(s *provisionrv1.PoolSpec) { s.Rollout.MembersAtOnce = 1 }
func withData(s *provisionrv1.PoolSpec) {
	s.Hardware = &provisionrv1.Hardware{Disks: []*provisionrv1.Disk{{SizeGib: 1, Keep: true}}}
	s.Filesystems = []*provisionrv1.Filesystem{{Path: "/data", Disk: 1}}
}

func withMovablePool(t *testing.T, base specChange, hook reconciletest.Hook, f func(*moveFixture)) {
	t.Helper()
	m := &moveFixture{world: &world{}, t: t, clouds: map[string]*providertest.Cloud{}, base: base, maxInstances: 4}
	config := reconciletest.Config{Providers: map[string]provider.Provider{}, Check: func(*reconciletest.World) { m.check() }}
	for _, name := range []string{"a", "b", "broken", "c"} {
		m.clouds[name] = &providertest.Cloud{
			Latency: 20 * time.Millisecond, Capabilities: provider.Capabilities{SettleWindow: 3 * time.Second, ManagedAddresses: true},
		}
		config.Providers[name] = m.clouds[name].Provider(reconciletest.ClusterID)
	}
	config.Patience, config.FailsAt = 20*time.Minute, "broken"
	config.Instances = func() (all []reconciletest.Instance) {
		for _, cloud := range m.clouds {
			all = append(all, (&world{cloud: cloud}).instances()...)
		}
		return all
	}
	reconciletest.Run(t, config, func(ctx context.Context, w *reconciletest.World) {
		m.World = w
		w.Keep(ctx, hook)
		m.applyAt("a")
		m.waitUntilAllAt("a")
		m.minReady = 2
		f(m)
	})
}

// applyAt applies the pool web with the named provider and further changes.
func (m *moveFixture) applyAt(name string, changes ...specChange) {
	m.Pool("web", 3, slices.Concat([]specChange{func(s *provisionrv1.PoolSpec) {
		s.Provider, s.Rollout = name, &provisionrv1.RolloutPolicy{Deadline: durationpb.New(2 * time.Minute)}
	}, m.base}, changes)...)
}

func (m *moveFixture) check() {
	m.t.Helper()
	s, ready := m.Read(), 0
	for slot := range s.SlotsOf("web") {
		if s.Machine(slot.GetHolder()).GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY {
			ready++
		}
	}
	if n := len(m.Instances()); ready < m.minReady || n > m.maxInstances {
		m.t.Fatalf("%d slots are ready and %d instances exist, want at least %d and at most %d:\n%s", ready, n, m.minReady, m.maxInstances, m.Describe())
	}
}

// waitUntilAllAt waits until the rollout is done, and requires that by then all machines are at one provider.
func (m *moveFixture) waitUntilAllAt(name string) {
	m.t.Helper()
	m.Until("the rollout is done", func(s *state.Snapshot) bool { return s.CurrentRevision(s.Pool("web")).GetProven() })
	if n := len(m.clouds[name].Instances()); n != len(m.Instances()) || n != int(m.Read().Pool("web").GetSpec().GetSize()) {
		m.t.Fatalf("provider %s has %d machines when the rollout is done:\n%s", name, n, m.Describe())
	}
}

func (m *moveFixture) status() *provisionrv1.RolloutStatus {
	return why.Rollout(m.Read(), m.Read().Pool("web"), time.Now())
}

func (m *moveFixture) steer(c *raftlogv1.SteerRollout) {
	m.t.Helper()
	c.Pool = "web"
	if err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: c}}); err != nil {
		m.t.Fatal(err)
	}
}

func (m *moveFixture) waitForEvents(event string, n int) {
	m.t.Helper()
	m.Until(event, func(*state.Snapshot) bool { return m.events(event) >= n })
}

// wantTwoCleanMoves requires two moves, each without a halt and with one new machine for each slot.
func (m *moveFixture) wantTwoCleanMoves() {
	m.t.Helper()
	if made, halts := m.events("MachineCreated"), m.events("RolloutHalted"); made != 9 || halts != 0 || m.events("PoolMoving") != 2 {
		m.t.Errorf("%d machines were made, with %d halts; want 9 and none", made, halts)
	}
}

func TestPoolMovesThereAndBack(t *testing.T) {
	for name, base := range map[string]specChange{"plain": plain, "quorum": quorum} {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, base, nil, func(m *moveFixture) {
				for _, at := range []string{"b", "a"} {
					m.applyAt(at)
					m.waitUntilAllAt(at)
				}
				m.wantTwoCleanMoves()
			})
		})
	}
}

// Before its services stop, a moving machine waits for cached DNS answers to expire. In a pool of one, clients have no other machine to
// go to, so it does not wait.
func TestMoveWaitsForCachesOnlyIfClientsCanGoElsewhere(t *testing.T) {
	for size, want := range map[uint32]bool{1: false, 3: true} {
		withMovablePool(t, withData, nil, func(m *moveFixture) {
			resize := func(s *provisionrv1.PoolSpec) { s.Size = size }
			m.minReady = 0
			m.applyAt("a", resize)
			m.Until("the surplus is gone", func(*state.Snapshot) bool { return len(m.Instances()) == int(size) })
			m.applyAt("b", resize)
			m.stallCopy(true, "")
			old := m.firstMachine().GetStatus()
			if waited := old.GetStandby().AsTime().Sub(old.GetSince().AsTime()); (waited > time.Second) != want {
				t.Errorf("a pool of %d has drained for %s before the stop", size, waited)
			}
			m.SetCopies(nil)
			m.waitUntilAllAt("b")
		})
	}
}

// The leader is killed after every commit, and once at each other step. The move must still finish.
func TestMoveSurvivesEveryLeader(t *testing.T) {
	var passed sync.Map
	withMovablePool(t, quorum, func(s *reconciletest.Server, point string) {
		if _, again := passed.LoadOrStore(point, true); !again || strings.HasSuffix(point, ".committed") {
			s.Kill()
		}
	}, func(m *moveFixture) {
		passed.Clear()
		m.applyAt("b")
		m.waitUntilAllAt("b")
	})
}

// Safeguard: During a move, only one machine of a quorum's slot serves at a time.
func TestOneMachineOfAQuorumSlotServes(t *testing.T) {
	withMovablePool(t, quorum, nil, func(m *moveFixture) {
		drainedByName := map[string]bool{}
		m.applyAt("b")
		m.Until("the rollout is done", func(s *state.Snapshot) bool {
			serving := map[string]int{}
			for _, machine := range m.Machines("web") {
				slot, status := machine.GetSpec().GetSlot(), machine.GetStatus()
				if status.GetStandby() == nil {
					serving[slot]++
				}
				if serving[slot] > 1 {
					t.Fatalf("two machines of %s may run its services:\n%s", slot, m.Describe())
				}
				if status.GetPhase() == provisionrv1.Phase_PHASE_DRAINING && s.MachineNamed(slot) == machine && status.GetStandby() == nil {
					drainedByName[slot] = true
				}
			}
			return s.CurrentRevision(s.Pool("web")).GetProven()
		})
		if len(drainedByName) != 3 {
			t.Errorf("%v drained under their names, want all three", drainedByName)
		}
	})
}

// Safeguard: A move deletes no old machine for a replacement that cannot be prepared.
func TestMoveToBrokenProviderDeletesNoMachine(t *testing.T) {
	fail := func(op string, kind provider.ErrorKind) func(*moveFixture) {
		return func(m *moveFixture) {
			m.clouds["b"].SetFault(func(called, _ string) error {
				if called == op {
					return provider.Errorf(kind, "as the test says")
				}
				return nil
			})
		}
	}
	for name, c := range map[string]struct {
		spoil func(*moveFixture)
		cause string
	}{
		"no quota":      {fail("launch", provider.QuotaExceeded), "as the test says"},
		"no such image": {fail("resolve", provider.Invalid), "web-1 cannot move to provider b: the provider cannot supply it: as the test says"},
		"no boot":       {func(m *moveFixture) { m.SetBoot(time.Hour) }, "web-1 has not moved to provider b within 2m0s: its replacement is booting"},
		"no address": {func(m *moveFixture) {
			m.Apply(reconciletest.NetworkObject("b", "b", "10.89.0.0/32", true))
		}, "has no free address"},
	} {
		t.Run(name, func(t *testing.T) {
			withMovablePool(t, plain, nil, func(m *moveFixture) {
				m.minReady = 3
				c.spoil(m)
				m.applyAt("b")
				m.waitForEvents("RolloutHalted", 1)
				if got := m.status().GetReason(); !strings.Contains(got, c.cause) {
					t.Errorf("halted with %q, want %q", got, c.cause)
				}
				until := time.Now().Add(10 * time.Minute)
				m.Until("time has passed", func(*state.Snapshot) bool { return time.Now().After(until) })
				if n := m.events("MachineCreated"); n > 12 {
					t.Errorf("%d machines were made while the move was halted", n)
				}
				m.applyAt("a")
				m.waitUntilAllAt("a")
			})
		})
	}
}

func TestFailedMoveIsUndoneOrCorrected(t *testing.T) {
	t.Run("undone", func(t *testing.T) {
		withMovablePool(t, quorum, nil, func(m *moveFixture) {
			m.minReady = 3
			m.clouds["b"].SetCapacity("", "", 0)
			m.applyAt("b", func(s *provisionrv1.PoolSpec) { s.Rollout.OnFailure = "undo" })
			m.waitForEvents("RolloutUndone", 1)
			m.waitUntilAllAt("a")
		})
	})
	t.Run("corrected", func(t *testing.T) {
		withMovablePool(t, plain, nil, func(m *moveFixture) {
			m.clouds["b"].SetCapacity("", "", 0)
			m.applyAt("b")
			m.waitForEvents("RolloutHalted", 1)
			m.applyAt("c")
			m.waitUntilAllAt("c")
		})
	})
}

func TestMoveCanBeRedirectedAtAnyStep(t *testing.T) {
	for _, event := range []string{"MachineLaunching", "MachineDraining", "SlotHandedOver", "GenerationSettled"} {
		for _, next := range []string{"a", "c"} {
			t.Run(event+" then "+next, func(t *testing.T) {
				withMovablePool(t, withData, nil, func(m *moveFixture) {
					before := m.events(event)
					m.applyAt("b")
					m.waitForEvents(event, before+1)
					m.maxInstances = 5
					m.applyAt(next)
					m.waitUntilAllAt(next)
				})
			})
		}
	}
}

// Safeguard: A move waits for approval after its first wave, and the old network cannot be deleted meanwhile.
func TestMoveWaitsAfterItsCanary(t *testing.T) {
	withMovablePool(t, plain, nil, func(m *moveFixture) {
		approved := func(s *provisionrv1.PoolSpec) { s.Rollout.Pause = true }
		m.applyAt("b", approved)
		time.Sleep(10 * time.Minute)
		const want = "the pool is moving to provider b; it has 1 of 3 machines in place, and 2 must still leave provider a"
		if got := m.status(); got.GetMove() != want || !got.GetAsks() {
			t.Errorf("the status is %v, want %q and a question", got, want)
		}
		err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteObject{DeleteObject: &raftlogv1.DeleteObject{Kind: "networks", Name: "a"}}})
		if err == nil {
			t.Error("the old network was deleted")
		}
		m.maxInstances = 5
		m.applyAt("b", approved, func(s *provisionrv1.PoolSpec) { s.Size = 4 })
		m.Until("the pool has grown", m.Ready("web", 4))
		if at := m.Read().MachineNamed("web-4").GetSpec().GetProvider(); at != "a" {
			t.Errorf("a new machine is at %s before the move is approved", at)
		}
		m.steer(&raftlogv1.SteerRollout{Approved: true})
		m.waitUntilAllAt("b")
		m.Remove("networks", "a")
		m.Remove("providers", "a")
	})
}

func TestMoveWaitsForPauseAndWindow(t *testing.T) {
	withMovablePool(t, plain, nil, func(m *moveFixture) {
		// Virtual time begins at midnight. The replacement waits for longer than safety.convergeDeadline.
		m.applyAt("b", func(s *provisionrv1.PoolSpec) {
			s.Rollout.Windows = []*provisionrv1.Window{{From: "00:45", To: "05:00"}}
		})
		time.Sleep(40 * time.Minute)
		if got := m.status().GetReason(); !strings.Contains(got, "maintenance window") {
			t.Errorf("the rollout says %q, want it to wait for the maintenance window", got)
		}
		m.steer(&raftlogv1.SteerRollout{Paused: new("by a user")})
		time.Sleep(10 * time.Minute)
		if n := m.events("SlotHandedOver"); n != 0 {
			t.Errorf("%d slots were handed over during the pause, want none", n)
		}
		m.steer(&raftlogv1.SteerRollout{Paused: new("")})
		m.waitUntilAllAt("b")
		if made := m.events("MachineCreated"); made != 6 {
			t.Errorf("%d machines were made, want 6", made)
		}
	})
}

func TestMoveWithoutSurgeDeletesFirst(t *testing.T) {
	withMovablePool(t, func(s *provisionrv1.PoolSpec) { s.Safety.MaxSurge = new(uint32(0)) }, nil, func(m *moveFixture) {
		m.maxInstances = 3
		m.applyAt("b")
		m.waitUntilAllAt("b")
	})
}

func TestPoolMovesBetweenNetworks(t *testing.T) {
	withMovablePool(t, plain, nil, func(m *moveFixture) {
		m.Apply(reconciletest.NetworkObject("other", "a", "10.99.0.0/24", true))
		for _, named := range []string{"other", ""} {
			want := cmp.Or(named, "a")
			m.applyAt("a", func(s *provisionrv1.PoolSpec) { s.Network = named })
			m.waitUntilAllAt("a")
			if got := m.Read().OccupiedPlaces("web"); !slices.Equal(got, []state.Place{{Provider: "a", Network: want}}) {
				t.Errorf("the machines are in %v, want network %s", got, want)
			}
		}
	})
}

// Safeguard: A slot whose data has not been copied is repaired at the old provider.
func TestLostHolderRecoversWhereItsDataIs(t *testing.T) {
	withMovablePool(t, withData, nil, func(m *moveFixture) {
		m.applyAt("b", func(s *provisionrv1.PoolSpec) { s.Rollout.Waves, s.Rollout.Deadline = []string{"100%"}, nil })
		m.waitForEvents("MachineLaunching", 4)
		m.steer(&raftlogv1.SteerRollout{Paused: new("by a user")})
		old := m.Read().MachineNamed("web-1").GetMetadata().GetName()
		m.clouds["a"].Remove(reconciletest.ClusterID, old)
		m.Remove("machines", old) // The pause would keep it otherwise.
		m.Until("web-1 is repaired", func(s *state.Snapshot) bool {
			now := s.MachineNamed("web-1")
			return now.GetMetadata().GetName() != old && now.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_READY
		})
		if at := m.Read().MachineNamed("web-1").GetSpec().GetProvider(); at != "a" {
			t.Errorf("web-1 serves from %s, without its data", at)
		}
		m.steer(&raftlogv1.SteerRollout{Paused: new("")})
		m.waitUntilAllAt("b")
	})
}

// rollout.last selects the machine that leads the application (not the Raft leader), and that machine must move last.
func TestMoveTakesTheLeaderLast(t *testing.T) {
	withMovablePool(t, quorum, nil, func(m *moveFixture) {
		leader := m.Read().MachineNamed("web-1").GetMetadata().GetName()
		m.Lead(leader)
		m.applyAt("b", func(s *provisionrv1.PoolSpec) { s.Rollout.Last = []string{"leads"} })
		m.waitForEvents("SlotHandedOver", 2)
		if m.Read().Slot("web-1").GetHolder() != leader {
			t.Errorf("the leader was not the last to move:\n%s", m.Describe())
		}
		m.waitUntilAllAt("b")
	})
}

// web-1 gets a turn (permission to interrupt its services) for a workflow step while it is moving. That turn must end, or the move
// would be stuck.
func TestAnotherTurnEndsDuringAMove(t *testing.T) {
	withMovablePool(t, plain, nil, func(m *moveFixture) {
		m.applyAt("b")
		m.waitForEvents("MachineCreated", 4)
		turn := &raftlogv1.BeginTurn{Id: m.Read().Slot("web-1").GetHolder(), Reason: "a step", Deadline: timestamppb.New(time.Now().Add(time.Minute))}
		if err := m.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginTurn{BeginTurn: turn}}); err != nil {
			t.Fatal(err)
		}
		m.waitUntilAllAt("b")
	})
}

// The move is generation 2. Once all slots have arrived, undoing a later change must return to generation 2, not to the old provider.
func TestMoveThatHasArrivedIsNotUndoneWithTheNextChange(t *testing.T) {
	withMovablePool(t, plain, nil, func(m *moveFixture) {
		m.applyAt("b")
		m.Until("all slots are there", func(s *state.Snapshot) bool { return poolview.Of(s, s.Pool("web")).UpToDate == 3 })
		m.applyAt("b", func(s *provisionrv1.PoolSpec) { s.Timezone = "Europe/Paris" })
		if s := m.Read(); s.RollbackTarget(s.Pool("web")).GetGeneration() != 2 {
			t.Errorf("an undo goes to generation %d, want 2", s.RollbackTarget(s.Pool("web")).GetGeneration())
		}
	})
}
