package reconcile_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/status/attention"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

func protected(s *provisionrv1.PoolSpec) { s.Safety.Protect = true }

func backsUp(s *provisionrv1.PoolSpec) {
	s.Backups = &provisionrv1.Backups{Paths: []string{"/data/db"}, Repository: "rest:http://backups.example.com"}
}

func (w *world) mustDo(t *testing.T, command *raftlogv1.Command) {
	t.Helper()
	if err := w.Do(command); err != nil {
		t.Fatal(err)
	}
}

func replaceCommand(id string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: &raftlogv1.ReplaceMachine{Id: id, Reason: "a test"}}}
}

func (w *world) exists(id string) bool {
	return slices.ContainsFunc(w.cloud.Instances(), func(i providertest.Instance) bool { return i.MachineID == id })
}

// silence disconnects the agent of web-1 for as long as that machine has the slot.
func (s *silentAgentFixture) silence() {
	s.Break(func(slot string) bool { return slot == "web-1" && !s.replaced() })
}

// wantWaitsForPerson checks that web-1 outlasts every deadline, that the gate refuses its deletion, and that `status` and `why` name the
// command that approves it. It then runs that command.
func (s *silentAgentFixture) wantWaitsForPerson(t *testing.T, restarts int) {
	t.Helper()
	time.Sleep(15 * time.Minute)
	s.wantRepairs(t, "without approval", restarts, false)
	if s.status().GetRepair().GetAnswers() && !s.status().GetStillServes() {
		t.Error("it has left the shared names although it answers")
	}
	m, command := s.Read().Machine(s.id), "provisionr machine replace "+s.id
	deletion := planner.SetPhase(m, provisionrv1.Phase_PHASE_TERMINATING, "a leader's mistake", time.Time{})
	if s.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SetPhase{SetPhase: deletion}}) == nil {
		t.Fatal("the gate permits the deletion")
	}
	shown := attention.InPool(s.Read().Pool("web"), nil, []*provisionrv1.Machine{state.WithRepair(m)}, time.Now())
	if !strings.Contains(fmt.Sprint(shown), command) {
		t.Errorf("status shows %v, want %q", shown, command)
	}
	if got := why.Machine(s.Read(), m, time.Now()).GetRemedies(); !strings.Contains(fmt.Sprint(got), command) {
		t.Errorf("why advises %v, want %q", got, command)
	}
	s.mustDo(t, replaceCommand(s.id))
	if took := s.Until("it is replaced", func(*state.Snapshot) bool { return s.replaced() }); took > time.Minute {
		t.Errorf("it was replaced %s after the approval, want at once", took)
	}
	s.Until("the pool is ready", s.PoolReady("web", 2))
}

// Safeguard: A machine whose ports answer is neither reset nor replaced until a person says so.
func TestMachineWhosePortsAnswerIsLeftAlone(t *testing.T) {
	for name, port := range map[string]uint32{"its service": 80, "only SSH": 22} {
		t.Run(name, func(t *testing.T) {
			withSilentAgent(t, nil, func(s *silentAgentFixture) {
				s.ports.Store(&planner.PortProbe{Open: []uint32{port}, ByPeer: true})
				s.wantWaitsForPerson(t, 0)
			})
		})
	}
}

// Safeguard: Ports that stop answering for the length of a reboot cause no reset.
func TestMachineWhosePortsFallSilentGetsTimeToBoot(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		s.ports.Store(&planner.PortProbe{Open: []uint32{80}, ByPeer: true})
		time.Sleep(4 * time.Minute)
		s.ports.Store(&planner.PortProbe{ByPeer: true})
		time.Sleep(9 * time.Minute)
		s.wantRepairs(t, "within the boot deadline", 0, false)
		time.Sleep(2 * time.Minute)
		s.wantRepairs(t, "after the boot deadline", 1, false)
	})
}

// Safeguard: While its provider has its disks, a machine with the only copy of declared data is replaced only with a person's approval.
func TestOnlyCopyIsNotRepairedAway(t *testing.T) {
	dump := func(s *provisionrv1.PoolSpec) { backsUp(s); s.Backups.Paths, s.Backups.Dump = nil, "pg_dumpall" }
	for name, c := range map[string]struct {
		pool     []func(*provisionrv1.PoolSpec)
		fault    func(*silentAgentFixture)
		restarts int
	}{
		"protected and silent":   {edits(protected), (*silentAgentFixture).silence, 1},
		"backed up and silent":   {edits(backsUp), (*silentAgentFixture).silence, 1},
		"dumped and silent":      {edits(dump), (*silentAgentFixture).silence, 1},
		"does not start":         {edits(backsUp), (*silentAgentFixture).breakDown, 0},
		"whenStopped is replace": {edits(backsUp, replacesStopped), (*silentAgentFixture).breakDown, 0},
		"replacement was asked for": {edits(backsUp), func(s *silentAgentFixture) {
			s.pause(t, "not yet")
			s.mustDo(t, replaceCommand(s.id))
			s.silence()
			time.Sleep(time.Minute)
			s.pause(t, "")
		}, 1},
		"provider retires it": {edits(backsUp), func(s *silentAgentFixture) {
			s.breakDown()
			time.Sleep(time.Minute)
			s.cloud.Change(s.id, func(i *providertest.Instance) bool {
				i.Notice = &provisionrv1.Notice{Kind: provider.NoticeMaintenance, At: timestamppb.New(time.Now().Add(11 * time.Minute))}
				return false
			})
		}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				s := w.startPoolOfTwo(ctx, nil, c.pool...)
				c.fault(s)
				s.wantWaitsForPerson(t, c.restarts)
			})
		})
	}
}

func edits(all ...func(*provisionrv1.PoolSpec)) []func(*provisionrv1.PoolSpec) { return all }

func TestRepairNeedsNoApprovalIfItDestroysNoOnlyCopy(t *testing.T) {
	vanish := func(s *silentAgentFixture) { s.cloud.Change(s.id, func(*providertest.Instance) bool { return true }) }
	replicated := func(s *provisionrv1.PoolSpec) { s.Backups.OncePer = "pool" }
	for name, c := range map[string]struct {
		pool  []func(*provisionrv1.PoolSpec)
		fault func(*silentAgentFixture)
	}{
		"no declared data":     {nil, (*silentAgentFixture).breakDown},
		"the instance is gone": {edits(protected, backsUp), vanish},
		"data on a kept disk":  {edits(backsUp, withData), (*silentAgentFixture).breakDown},
		"a replica is ready":   {edits(backsUp, replicated), (*silentAgentFixture).breakDown},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				s := w.startPoolOfTwo(ctx, nil, c.pool...)
				c.fault(s)
				time.Sleep(10 * time.Minute)
				s.wantRepairs(t, "after the deadline", 0, true)
			})
		})
	}
}

// Safeguard: A machine that has run services with declared data is not discarded as a failed launch, even if it was never ready.
func TestMachineThatWasNeverReadyKeepsItsWrites(t *testing.T) {
	for name, c := range map[string]struct {
		pool specChange
		kept bool
	}{"declared data": {backsUp, true}, "no declared data": {plain, false}} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				w.FailsAt = "local"
				w.Start(ctx, nil)
				w.Pool("web", 1, c.pool, func(s *provisionrv1.PoolSpec) { s.Safety.ConvergeDeadline = durationpb.New(2 * time.Minute) })
				time.Sleep(time.Minute)
				id := w.Read().Slot("web-1").GetHolder()
				time.Sleep(5 * time.Minute)
				if w.exists(id) != c.kept || state.Served(w.Read().Machine(id)) {
					t.Errorf("got kept %v, want %v:\n%s", w.exists(id), c.kept, w.Describe())
				}
			})
		})
	}
}

// wantKeptUntilApproved checks that an instance without a slot outlasts every deadline, that the gate refuses its deletion, and that
// `status` names the command that approves it. It then runs that command.
func (w *world) wantKeptUntilApproved(t *testing.T, id string) {
	t.Helper()
	time.Sleep(planner.OrphanGrace + time.Minute)
	deletion := &raftlogv1.DeleteInstance{Id: id, Provider: "local"}
	if w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_DeleteInstance{DeleteInstance: deletion}}) == nil || !w.exists(id) {
		t.Fatalf("the instance is not kept:\n%s", w.Describe())
	}
	shown := attention.Cluster{Record: w.Read().Cluster()}.Concerns(nil, time.Now())
	if len(shown) != 1 || shown[0].Command != "provisionr delete machine "+id {
		t.Errorf("status shows %v, want the command that deletes %s", shown, id)
	}
	w.Remove("machines", id)
	w.Until("it is deleted", func(s *state.Snapshot) bool { return !w.exists(id) && len(s.Cluster().GetKeptInstances()) == 0 })
}

// loseProviderForAWhile declares the provider lost during an outage, and returns the machine that web-1 had.
func (w *world) loseProviderForAWhile(ctx context.Context, t *testing.T, pool ...func(*provisionrv1.PoolSpec)) string {
	w.Check = nil // The slot has two instances on purpose.
	w.Start(ctx, nil)
	w.Pool("web", 1, pool...)
	w.Until("the pool is ready", w.PoolReady("web", 1))
	id := w.Read().Slot("web-1").GetHolder()
	w.cloud.SetFault(func(string, string) error { return provider.Errorf(provider.Unknown, "connection refused") })
	time.Sleep(5 * time.Minute)
	w.mustDo(t, &raftlogv1.Command{Kind: &raftlogv1.Command_LoseMachines{LoseMachines: &raftlogv1.LoseMachines{Provider: "local"}}})
	time.Sleep(time.Minute)
	w.cloud.SetFault(nil)
	return id
}

// Safeguard: When a lost provider returns, its machines with declared data stay until a person deletes them.
func TestReturnedMachineIsKept(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		id := w.loseProviderForAWhile(ctx, t, protected)
		w.Until("the slot has a new machine", w.PoolReady("web", 1))
		w.Pool("web", 1) // Lifting the protection approves nothing.
		w.wantKeptUntilApproved(t, id)
	})
}

func TestSuccessorWaitsForTheDisksOfAReturnedMachine(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		id := w.loseProviderForAWhile(ctx, t, protected, withData)
		time.Sleep(10 * time.Minute)
		if got := w.Read().MachineNamed("web-1").GetStatus().GetReason(); !strings.Contains(got, "provisionr delete machine "+id) {
			t.Errorf("the next machine says %q, want the command that frees its disks", got)
		}
		w.wantKeptUntilApproved(t, id)
		w.Until("the slot has a new machine", w.Ready("web", 1))
	})
}

func TestReturnedMachineWithoutDeclaredDataIsDeleted(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		id := w.loseProviderForAWhile(ctx, t)
		w.Until("it is deleted", func(*state.Snapshot) bool { return !w.exists(id) })
	})
}

// Safeguard: If any pool declares data, an instance without a record stays until a person deletes it.
func TestOrphanIsKeptIfAPoolDeclaresData(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Pool("web", 0, backsUp)
		request := &provisionrv1.LaunchRequest{MachineId: "m-orphan", Slot: "web-1"}
		if _, err := w.cloud.Provider(reconciletest.ClusterID).Launch(ctx, provider.LaunchRequest{Request: request}); err != nil {
			t.Fatal(err)
		}
		w.Start(ctx, nil)
		w.wantKeptUntilApproved(t, "m-orphan")
	})
}

// Safeguard: A leaving machine that falls silent before its last backup stays for as long as its provider has it.
func TestSilentMachineStaysForItsLastBackup(t *testing.T) {
	for name, leave := range map[string]func(*backupWorld){"shrink": (*backupWorld).shrink, "deleted pool": (*backupWorld).deletePool} {
		t.Run(name, func(t *testing.T) {
			withBackups(t, plain, func(b *backupWorld) {
				b.failing.Store(true)
				leave(b)
				b.untilStatusSays("the repository is full")
				b.disconnect()
				time.Sleep(10 * time.Minute)
				b.untilStatusSays("provisionr delete machine " + b.id)
				if !b.exists(b.id) {
					t.Fatal("it was deleted without its last backup")
				}
				b.cloud.Change(b.id, func(*providertest.Instance) bool { return true })
				b.Until("it is given up", func(*state.Snapshot) bool { return b.phase() == "gone" })
			})
		})
	}
}
