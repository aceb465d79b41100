package reconcile_test

import (
	"context"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/pool/planner"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	proofPasses     = provisionrv1.ProofState_PROOF_STATE_PROVEN
	proofFails      = provisionrv1.ProofState_PROOF_STATE_FAILED
	proofUnprovable = provisionrv1.ProofState_PROOF_STATE_UNPROVABLE
)

var threeSlots = []string{"web-1", "web-2", "web-3"}

// mismatchedPool is a pool of three "mismatched" machines: they still serve, but are degraded because a repository key has expired.
// apply changes the number of the pool's files, which needs a restart.
type mismatchedPool struct {
	*reconciletest.World
	t     *testing.T
	apply func(files int)
}

func withExpiredKey(t *testing.T, test func(mismatchedPool)) {
	config := reconciletest.Config{Restart: 20 * time.Second}
	withPool(t, config, 3, rollout(nil), func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, apply func(int)) {
		p := mismatchedPool{w, t, apply}
		for _, slot := range threeSlots {
			p.report(slot, slot, "repositories", proofFails)
		}
		w.Until("no machine is ready", func(s *state.Snapshot) bool { return poolview.Of(s, s.Pool("web")).Available == 0 })
		test(p)
	})
}

func (p mismatchedPool) id(slot string) string { return p.Read().Slot(slot).GetHolder() }

// report stores a proof: the result of a check, named assumption, that the machine observer has run on the machine subject.
func (p mismatchedPool) report(observer, subject, assumption string, result provisionrv1.ProofState) {
	proof := &provisionrv1.Proof{Machine: p.id(subject), Assumption: assumption, State: result}
	report := &raftlogv1.ReportMachine{Id: p.id(observer), Proofs: []*provisionrv1.Proof{proof}}
	if err := p.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}}); err != nil {
		p.t.Error(err)
	}
}

// expectServing lets virtual time pass, and then checks which machines are in the pool's shared DNS names.
func (p mismatchedPool) expectServing(after time.Duration, want ...string) {
	p.t.Helper()
	time.Sleep(after)
	got := slices.DeleteFunc(slices.Clone(threeSlots), func(slot string) bool { return !poolview.InNames(p.Read(), p.Read().MachineNamed(slot)) })
	if !slices.Equal(got, want) {
		p.t.Errorf("%v are in the pool's names, want %v", got, want)
	}
}

// Safeguard: A proof that fails on every machine takes none of them out of service.
func TestFailedProofCostsNoService(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		p.expectServing(40*time.Minute, threeSlots...)
		if n := events(p.World, "TurnBegun") + events(p.World, "MachineTerminating"); n > 0 {
			t.Errorf("%d machines were interrupted or deleted, want none", n)
		}
	})
}

// A failing health check takes a machine out of service, and a passing check returns it. A check that cannot be run changes nothing.
func TestCheckDecidesWhetherADegradedMachineServes(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		p.report("web-1", "web-1", "check.page", proofUnprovable)
		p.expectServing(time.Second, threeSlots...)
		p.report("web-1", "web-1", "check.page", proofFails)
		p.expectServing(time.Second, "web-2", "web-3")
		p.report("web-1", "web-1", "check.page", proofUnprovable)
		p.expectServing(time.Second, "web-2", "web-3")
		p.report("web-1", "web-1", "check.page", proofPasses)
		p.expectServing(time.Second, threeSlots...)
	})
}

// Safeguard: A check that fails on every machine does not empty the pool's names.
func TestNamesKeepAPoolThatFailsEverywhere(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		for _, slot := range threeSlots {
			p.report(slot, slot, "check.page", proofFails)
		}
		p.expectServing(time.Second, threeSlots...)
		if got := poolview.Of(p.Read(), p.Read().Pool("web")).Status(); got.GetLastResorts() != 3 {
			t.Errorf("got status %v, want 3 last resorts", got)
		}
		p.Break(func(string) bool { return true })
		p.Until("web-1 is silent", func(s *state.Snapshot) bool { return poolview.Of(s, s.Pool("web")).Slot(1).Silent })
		p.expectServing(30*time.Second, threeSlots...)
	})
}

// Safeguard: A machine that answers nobody gives way to a live one, even if that fails its checks.
func TestDeadMachineGivesWayToAFailingOne(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		p := mismatchedPool{World: s.World, t: t}
		p.report("web-2", "web-2", "check.page", proofFails)
		s.ports.Store(&planner.PortProbe{ByPeer: true})
		p.expectServing(15*time.Second, "web-2")
	})
}

// Safeguard: A machine that has lost its session is never the only answer of its pool's name while others live.
func TestMachineWithoutASessionSharesItsName(t *testing.T) {
	for _, degraded := range []bool{false, true} {
		withPool(t, reconciletest.Config{}, 3, rollout(nil), func(_ context.Context, w *reconciletest.World, _ *reconciletest.Server, _ func(int)) {
			p := mismatchedPool{World: w, t: t}
			if degraded {
				p.report("web-1", "web-1", "repositories", proofFails)
			}
			p.report("web-2", "web-2", "check.page", proofFails)
			p.report("web-3", "web-3", "check.page", proofFails)
			p.expectServing(time.Second, "web-1")
			p.Break(func(slot string) bool { return slot == "web-1" })
			p.expectServing(5*time.Second, threeSlots...)
			p.report("web-2", "web-2", "check.page", proofPasses)
			p.expectServing(time.Second, "web-1", "web-2")
			p.report("web-2", "web-2", "check.page", proofFails)
			for range 60 { // Meanwhile it becomes unreachable.
				p.expectServing(time.Second, threeSlots...)
			}
			p.Break(func(string) bool { return false })
			p.expectServing(time.Minute, "web-1")
		})
	}
}

func TestSilentMachineWhosePortsAnswerKeepsItsNameToItself(t *testing.T) {
	withSilentAgent(t, nil, func(s *silentAgentFixture) {
		s.ports.Store(&planner.PortProbe{Open: []uint32{80}, ByPeer: true})
		p := mismatchedPool{World: s.World, t: t}
		p.report("web-2", "web-2", "check.page", proofFails)
		p.expectServing(15*time.Second, "web-1")
	})
}

func TestDegradedMachineKeepsItsNameWhileItsAgentIsSilent(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		p.Break(func(slot string) bool { return slot == "web-1" })
		p.Until("web-1 is unreachable", func(s *state.Snapshot) bool { return poolview.Of(s, s.Pool("web")).Slot(1).Silent })
		p.expectServing(30*time.Second, threeSlots...)
		p.Break(func(string) bool { return false })
		p.expectServing(time.Minute, threeSlots...)
	})
}

// While web-1 and web-2 cannot reach each other, either could be at fault, so both stay. Once web-3 reaches web-2, web-1 must be at
// fault.
func TestOnlyAReachablePeerTakesAMachineOutOfService(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		p.report("web-2", "web-1", "peer.firewall", proofFails)
		p.report("web-1", "web-2", "peer.firewall", proofFails)
		p.expectServing(time.Minute, threeSlots...)
		p.report("web-3", "web-2", "peer.firewall", proofPasses)
		p.expectServing(time.Minute, "web-2", "web-3")
	})
}

// Safeguard: A change reaches degraded machines that serve in waves, not all at once.
func TestChangeReachesMismatchedMachinesInWaves(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		p.apply(2)
		for _, slot := range threeSlots {
			p.Until(slot+" gets the change", func(s *state.Snapshot) bool { return state.Wanted(s.Pool("web"), s.MachineNamed(slot)) == 2 })
			if s := p.Read(); slot == "web-1" && state.Wanted(s.Pool("web"), s.MachineNamed("web-3")) == 2 {
				t.Error("web-3 got the change together with web-1, want it in a later wave")
			}
			p.report(slot, slot, "repositories", proofPasses)
		}
		if got, _ := waitForOutcome(p.World); got.GetState() != provisionrv1.OutcomeState_OUTCOME_STATE_PROVEN {
			t.Errorf("the change ended with %q, want it proven", got.GetMessage())
		}
	})
}

// Safeguard: A degraded machine that serves is not restarted while others use up the budget.
func TestMismatchedMachineWaitsForTheBudget(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		p.Break(func(slot string) bool { return slot == "web-3" })
		p.Until("web-3 is out of service", func(s *state.Snapshot) bool { return poolview.Of(s, s.Pool("web")).Budget.Out == 1 })
		if err := p.beginTurn("web-1"); err == nil {
			t.Error("web-1 got a turn, want it refused while web-3 is silent")
		}
	})
}

// A turn (permission to interrupt services) normally ends when the machine is ready. It must also end for a machine that stays
// degraded.
func TestTurnOfAMismatchedMachineEnds(t *testing.T) {
	withExpiredKey(t, func(p mismatchedPool) {
		if err := p.beginTurn("web-1"); err != nil {
			t.Error(err)
		}
		p.Until("the turn has ended", func(s *state.Snapshot) bool { return s.MachineNamed("web-1").GetStatus().GetTurn() == nil })
	})
}

func (p mismatchedPool) beginTurn(slot string) error {
	turn := &raftlogv1.BeginTurn{Id: p.id(slot), Deadline: timestamppb.New(time.Now().Add(time.Minute))}
	return p.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_BeginTurn{BeginTurn: turn}})
}
