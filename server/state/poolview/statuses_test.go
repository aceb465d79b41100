package poolview_test

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

func readyFixture(size int) *fixture {
	var machines []*status
	for range size {
		machines = append(machines, &status{Phase: ready})
	}
	return newFixture(&provisionrv1.PoolSpec{Rollout: &provisionrv1.RolloutPolicy{MustDrain: new(true)}}, machines...)
}

// randomStatus returns a machine status in which each kind of problem occurs with a probability of at most 1/oneIn.
func randomStatus(random *rand.Rand, oneIn int) *status {
	text, troubled := fmt.Sprint("text ", random.Int()), func() bool { return random.IntN(oneIn) == 0 }
	st := &status{Phase: ready, Reason: text, StillServes: troubled(), LastResort: troubled(), Release: random.Uint64N(3)}
	if troubled() {
		st.Phase = provisionrv1.Phase(1 + random.IntN(12))
	}
	if troubled() {
		st.Failure = &provisionrv1.Failure{Cause: text, Kind: provisionrv1.FailureKind(random.IntN(len(provisionrv1.FailureKind_name)))}
	}
	if troubled() {
		st.Warnings = []*provisionrv1.Failure{{Cause: text}}
	}
	if troubled() {
		st.Agent = &provisionrv1.AgentStatus{Message: text}
	}
	if troubled() && random.IntN(4) == 0 {
		st.Hold = &provisionrv1.Hold{Reason: text}
	}
	return st
}

// randomWrite makes one random write to a pool of about 60 slots. In the order of the cases, it changes the pool, deletes a slot,
// deletes a replacement machine, gives a slot a replacement (its Heir), writes that replacement, switches a drain workflow on or off,
// or, most often, changes a machine's status.
func (s *fixture) randomWrite(random *rand.Rand, oneIn int) {
	n := 1 + random.IntN(60)
	name, other := fmt.Sprint("web-", n), fmt.Sprint("other-", n)
	remove := func(row any) {
		tx := s.Begin()
		tx.Delete(row)
		s.commit(tx)
	}
	switch slot, kind := s.Read().Slot(name), random.IntN(40); {
	case kind == 0:
		s.pool = proto.CloneOf(s.pool)
		s.pool.Metadata.Generation, s.pool.Spec.Size = 1+random.Uint64N(2), 50+random.Uint32N(10)
		s.pool.Rollout = &provisionrv1.Rollout{Settled: 1 + random.Uint64N(2)}
		s.put(s.pool)
	case kind == 1 && slot != nil:
		remove(slot)
	case kind == 2 && s.Read().Machine(other) != nil:
		remove(s.Read().Machine(other))
	case kind < 6 && slot != nil:
		slot = proto.CloneOf(slot)
		slot.Heir, slot.Holder = other, []string{"", slot.Holder}[random.IntN(2)]
		s.put(slot)
	case kind < 9:
		s.put(&provisionrv1.Machine{
			Metadata: &provisionrv1.Metadata{Name: other}, Spec: &provisionrv1.MachineSpec{Pool: "web", Slot: name, Index: uint32(n)},
			Status: randomStatus(random, oneIn),
		})
	case kind < 12:
		triggers := []*provisionrv1.WorkflowTrigger{{Event: "MachineDraining"}}[:random.IntN(2)]
		s.put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "drain"}, Spec: &provisionrv1.WorkflowSpec{Triggers: triggers}})
	default:
		s.setMachine(n, randomStatus(random, oneIn))
	}
}

// After random writes, the incremental Statuses cache must return the same status as a view computed from scratch, even for an older
// snapshot.
func TestFollowedStatusEqualsAFreshOne(t *testing.T) {
	for _, oneIn := range []int{1, 2, 4, 10, 30} {
		random, s := rand.New(rand.NewPCG(uint64(oneIn), 0)), readyFixture(60)
		s.put(s.pool)
		var statuses poolview.Statuses
		for step := range 150 {
			earlier := s.Read()
			for range random.IntN(5) {
				s.randomWrite(random, oneIn)
			}
			// On every second step, also go back to the earlier snapshot.
			for _, snapshot := range []*state.Snapshot{s.Read(), earlier}[:1+step%2] {
				p := snapshot.Pool("web")
				fresh := poolview.Of(snapshot, p)
				want := fresh.Status()
				want.Conditions = fresh.Conditions(noon)
				if got := statuses.Of(snapshot, p, noon); !proto.Equal(got, want) {
					t.Fatalf("trouble 1 in %d, step %d:\ngot  %v\nwant %v", oneIn, step, got, want)
				}
			}
		}
	}
}

// writeAndGetStatus returns a function that writes one machine and asks for the pool's status.
func writeAndGetStatus(size int) func() {
	s, statuses := readyFixture(size), new(poolview.Statuses)
	statuses.Of(s.Read(), s.pool, noon)
	return func() {
		s.setMachine(1, &status{Phase: degraded})
		statuses.Of(s.Read(), s.pool, noon)
	}
}

func TestStatusCostsTheSameInALargerPool(t *testing.T) {
	if small, large := testing.AllocsPerRun(5, writeAndGetStatus(20)), testing.AllocsPerRun(5, writeAndGetStatus(500)); large > 2*small {
		t.Errorf("%v allocations among 500, want about the %v among 20", large, small)
	}
}

func TestForgettingAMachineCostsOtherPoolsNothing(t *testing.T) {
	cost := func(size int) float64 {
		s, statuses := readyFixture(size), new(poolview.Statuses)
		m := &provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: "old"}, Spec: &provisionrv1.MachineSpec{Pool: "db", Index: 1}}
		return testing.AllocsPerRun(5, func() {
			s.put(m)
			tx := s.Begin()
			tx.Delete(m)
			s.commit(tx)
			statuses.Of(s.Read(), s.pool, noon)
		})
	}
	if small, large := cost(20), cost(500); large > 2*small {
		t.Errorf("%v allocations beside 500, want about the %v beside 20", large, small)
	}
}

func BenchmarkStatusAfterAReport(b *testing.B) {
	ask := writeAndGetStatus(10_000)
	for b.Loop() {
		ask()
	}
	ms, verdict := b.Elapsed().Seconds()*1000/float64(b.N), "ok"
	if ms > 1 {
		verdict = "short"
	}
	fmt.Printf("RESULT pool_status_after_report %.3f ms goal 1 %s\n", ms, verdict)
}
