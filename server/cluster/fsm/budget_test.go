package fsm

import (
	"fmt"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// checkPoolCounters checks each pool's incrementally maintained counters against a full scan. InDoubt counts the slots that may be out
// of service, and must be an upper bound for the disruption budget's counts.
func checkPoolCounters(t *rapid.T, s *state.Snapshot) {
	for p := range s.Pools() {
		name, want := p.GetMetadata().GetName(), 0
		for slot := range s.SlotsOf(name) {
			if slot.GetHolder() == "" {
				want++
			}
		}
		has := false
		for m := range s.MachinesOf(name) {
			st := m.GetStatus()
			has = has || st.GetPhase() != gone
			if st.GetPhase() != gone && (st.GetPhase() != ready || st.Turn != nil || st.Reboot != nil || st.Hold != nil) {
				want++
			}
		}
		if s.HasMachines(name) != has {
			t.Fatalf("pool %s has machines: %t, want %t", name, !has, has)
		}
		if got, b := s.InDoubt(name), poolview.Of(s, p).Budget; got != want || got < b.Out || got < b.Repairing {
			t.Fatalf("pool %s has %d in doubt, want %d and no fewer than in %+v", name, got, want, b)
		}
	}
}

// readyPool returns a fixture with the pool a, whose machines m-1 to m-N are ready.
func readyPool(t interface{ Fatalf(string, ...any) }, size, maxUnavailable uint32) *fixture {
	w, p := newCluster(t), pool("a", size)
	p.GetPool().Spec.Safety = &provisionrv1.Safety{MaxUnavailable: &maxUnavailable}
	w.mustApply(put(network("local", "10.88.0.0/16"), p))
	for n := range size {
		id := fmt.Sprint("m-", n+1)
		w.addReadyMachine(id, "a", n+1)
		served := toPhase(id, ready, ready)
		served.GetSetPhase().ProvenGeneration = 1
		w.apply(served, reportBoot(id, "first"))
	}
	return w
}

func reportBoot(id, boot string) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: &raftlogv1.ReportMachine{
		Id: id, Agent: &provisionrv1.AgentStatus{BootId: boot, Level: Level},
	}}}
}

func TestPoolCountersMatchAScanAfterRandomCommands(t *testing.T) {
	later := timestamppb.New(start.Add(time.Hour))
	rapid.Check(t, func(t *rapid.T) {
		w := readyPool(t, 4, 3)
		for range 20 {
			s, id := w.store.Read(), fmt.Sprint("m-", rapid.IntRange(1, 4).Draw(t, "machine"))
			status := s.Machine(id).GetStatus()
			boot := status.GetAgent().GetBootId()
			commands := []*raftlogv1.Command{
				drawCommand(t, s), w.beginTurn(id), reportBoot(id, boot+"+"), toPhase(id, degraded, ready), toPhase(id, ready, degraded),
				{Kind: &raftlogv1.Command_EndTurn{EndTurn: &raftlogv1.EndTurn{Id: id, Since: status.GetTurn().GetSince()}}},
				{Kind: &raftlogv1.Command_BeginReboot{BeginReboot: &raftlogv1.BeginReboot{Id: id, BootId: boot, Deadline: later}}},
				{Kind: &raftlogv1.Command_HoldMachine{HoldMachine: &raftlogv1.HoldMachine{Id: id, Reason: "a test", Until: later}}},
			}
			w.apply(commands[rapid.IntRange(0, len(commands)-1).Draw(t, "kind")])
			checkPoolCounters(t, w.store.Read())
		}
	})
}

// Granting a turn (a machine's permission to interrupt its services) must check the pool's limit of unavailable machines with the
// counters, without scanning all machines.
func TestATurnCostsTheSameInALargePool(t *testing.T) {
	allocations := func(size uint32) float64 {
		w, n := readyPool(t, size, 20), 0
		return testing.AllocsPerRun(10, func() {
			n++
			w.mustApply(w.beginTurn(fmt.Sprint("m-", n)))
		})
	}
	if small, large := allocations(20), allocations(200); large > 1.3*small {
		t.Errorf("a turn takes %.0f allocations among 200 machines, and %.0f among 20; want at most 1.3 times as many", large, small)
	}
}
