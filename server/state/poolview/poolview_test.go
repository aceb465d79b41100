package poolview_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"google.golang.org/protobuf/testing/protocmp"
	"google.golang.org/protobuf/types/known/timestamppb"
	"pgregory.net/rapid"

	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

const (
	booting     = provisionrv1.Phase_PHASE_BOOTING
	ready       = provisionrv1.Phase_PHASE_READY
	degraded    = provisionrv1.Phase_PHASE_DEGRADED
	unreachable = provisionrv1.Phase_PHASE_UNREACHABLE
	proven      = provisionrv1.ProofState_PROOF_STATE_PROVEN
)

type status = provisionrv1.MachineStatus

// fixture is a store with the pool web, at generation 1.
type fixture struct {
	*state.Store
	pool *provisionrv1.Pool
}

// newFixture creates the pool with one slot and machine for each status. Machines past the booting phase are marked as having served.
func newFixture(spec *provisionrv1.PoolSpec, machines ...*status) *fixture {
	s := &fixture{state.New(), &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web", Generation: 1}, Spec: spec}}
	spec.Size = uint32(len(machines))
	tx := s.Begin()
	tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: state.LevelSafeDefaults})
	s.commit(tx)
	for i, st := range machines {
		s.setMachine(i+1, st)
	}
	return s
}

func (s *fixture) commit(tx *state.Tx) {
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	s.Publish()
}

func (s *fixture) put(rows ...any) {
	tx := s.Begin()
	for _, row := range rows {
		tx.Put(row)
	}
	s.commit(tx)
}

// setMachine stores slot web-N and its machine m-N with the given status.
func (s *fixture) setMachine(n int, st *status) {
	id, name := fmt.Sprint("m-", n), fmt.Sprint("web-", n)
	if st.GetPhase() > booting {
		st.ProvenGeneration = 1
	}
	s.put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: name}, Pool: "web", Index: uint32(n), Holder: id, Served: st.GetPhase() > booting},
		&provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: id}, Status: st,
			Spec: &provisionrv1.MachineSpec{Provider: "local", Pool: "web", Slot: name, Index: uint32(n)}})
}

func (s *fixture) view() *poolview.Pool { return poolview.Of(s.Read(), s.pool) }

// A slot is out of service, and uses up the pool's disruption budget, if the pool cannot rely on it. It may still be serving (in the
// pool's DNS names), for example during its turn to restart services. A new slot is not out of service, because nothing depends on it,
// unless the pool is a quorum.
func TestSlotOutOfServiceAndServing(t *testing.T) {
	quorum := &provisionrv1.RolloutPolicy{MembersAtOnce: 1}
	for name, tt := range map[string]struct {
		status       *status
		policy       *provisionrv1.RolloutPolicy
		out, serving bool
	}{
		"ready":                    {status: &status{Phase: ready}, serving: true},
		"in its turn":              {status: &status{Phase: ready, Turn: &provisionrv1.Turn{}}, out: true, serving: true},
		"held":                     {status: &status{Phase: ready, Hold: &provisionrv1.Hold{}}, out: true, serving: true},
		"about to reboot":          {status: &status{Phase: ready, Reboot: &provisionrv1.Reboot{}}, out: true},
		"degraded":                 {status: &status{Phase: degraded}, out: true},
		"silent and down":          {status: &status{Phase: unreachable}, out: true},
		"silent, but it answers":   {status: &status{Phase: unreachable, StillServes: true}, out: true, serving: true},
		"new":                      {status: &status{Phase: booting}},
		"a new member of a quorum": {status: &status{Phase: booting}, policy: quorum, out: true},
	} {
		slot := newFixture(&provisionrv1.PoolSpec{Rollout: tt.policy}, tt.status).view().Slot(1)
		if slot.OutOfService() != tt.out || slot.Serving != tt.serving {
			t.Errorf("%s: got out of service %v, serving %v, want %v, %v", name, slot.OutOfService(), slot.Serving, tt.out, tt.serving)
		}
	}
}

// TestBudgetExamples follows the examples in the comment of Budget.
func TestBudgetExamples(t *testing.T) {
	up, turn := func() *status { return &status{Phase: ready} }, &provisionrv1.Turn{}
	// Eight machines allow two out of service. web-1 has its turn to restart and web-2 is degraded, so web-3 must wait for web-1.
	s := newFixture(&provisionrv1.PoolSpec{}, &status{Phase: ready, Turn: turn}, &status{Phase: degraded}, up(), up(), up(), up(), up(), up())
	if got := s.view().Budget; got.Max != 2 || got.Out != 2 || s.view().RefuseInterruption(s.Read().Machine("m-3")) == nil {
		t.Errorf("beside a turn and a failure: got %+v, want web-3 refused", got)
	}
	s.setMachine(1, up())
	if err := s.view().RefuseInterruption(s.Read().Machine("m-3")); err != nil {
		t.Errorf("after the turn: %v", err)
	}

	// Five machines allow one. Two are already broken, so no working machine may be interrupted, but one at a time may be repaired.
	s = newFixture(&provisionrv1.PoolSpec{}, &status{Phase: degraded}, &status{Phase: degraded}, up(), &status{Phase: booting}, &status{Phase: booting})
	if got := s.view().Budget; got.Out != 2 || got.MayInterrupt() || !got.MayRepair() {
		t.Errorf("with two crash loops: got %+v, want 2 out and only a repair allowed", got)
	}
	s.setMachine(1, &status{Phase: degraded, Turn: turn})
	if got := s.view().Budget; got.MayRepair() {
		t.Errorf("during a repair: got %+v, want no second one", got)
	}
}

func TestZeroBudgetDeletesAndInterruptsNothing(t *testing.T) {
	b := poolview.Budget{Max: 0}
	if b.MayReplace() || b.MayInterrupt() {
		t.Errorf("may replace: %t, may interrupt: %t, want neither", b.MayReplace(), b.MayInterrupt())
	}
}

func TestViewIsUpdatedSlotBySlot(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := newFixture(&provisionrv1.PoolSpec{}, &status{}, &status{}, &status{})
		view := s.view()
		for range 10 {
			n, st := rapid.IntRange(1, 4).Draw(t, "slot"), &status{Phase: provisionrv1.Phase(rapid.Int32Range(1, 12).Draw(t, "phase"))}
			if rapid.Bool().Draw(t, "turn") {
				st.Turn = &provisionrv1.Turn{}
			}
			s.setMachine(n, st)
			view.Set(poolview.SlotOf(s.Read(), s.pool, s.Read().Slot(fmt.Sprint("web-", n))))
			sum := func(v *poolview.Pool) []any {
				return []any{v.Budget, v.Available, v.UpToDate, slices.Collect(v.Slots())}
			}
			if diff := cmp.Diff(sum(s.view()), sum(view), protocmp.Transform()); diff != "" {
				t.Fatal(diff)
			}
		}
	})
}

func TestReadyAndUpToDateAreTwoFigures(t *testing.T) {
	s := newFixture(&provisionrv1.PoolSpec{}, &status{Phase: ready}, &status{Phase: ready}, &status{Phase: booting})
	s.pool.Metadata.Generation = 2
	if got := s.view().Status(); got.GetAvailable() != 2 || got.GetUpToDate() != 0 || got.GetReady() != 0 || got.GetBehind() != 2 {
		t.Errorf("got %v, want 2 available and behind, none up to date", got)
	}
}

func TestStatusMessagePrefersAMachineThatDoesNotServe(t *testing.T) {
	s := newFixture(&provisionrv1.PoolSpec{},
		&status{Phase: unreachable, StillServes: true, Reason: "it answers"}, &status{Phase: unreachable, Reason: "it does not"})
	if got, want := s.view().Status().GetMessage(), "web-2: it does not"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestReplacementsCountAsMachinesOnly(t *testing.T) {
	s := newFixture(&provisionrv1.PoolSpec{}, &status{Phase: ready})
	blocked := &provisionrv1.Failure{Kind: provisionrv1.FailureKind_FAILURE_KIND_BLOCKED, Cause: "quota"}
	s.put(&provisionrv1.Slot{Metadata: &provisionrv1.Metadata{Name: "web-1"}, Pool: "web", Index: 1, Holder: "m-1", Heir: "m-2"},
		&provisionrv1.Machine{Metadata: &provisionrv1.Metadata{Name: "m-2"},
			Spec:   &provisionrv1.MachineSpec{Provider: "local", Pool: "web", Slot: "web-1", Index: 1},
			Status: &status{Phase: provisionrv1.Phase_PHASE_PENDING, Failure: blocked}})
	want := &provisionrv1.PoolStatus{
		Machines: 2, Available: 1, UpToDate: 1, Ready: 1, State: poolview.StateReady, Message: "machines prepared to take over: 1; web-1 is waiting: quota",
		Places: []*provisionrv1.PoolPlace{{Provider: "local", Machines: 2}},
	}
	if diff := cmp.Diff(want, s.view().Status(), protocmp.Transform()); diff != "" {
		t.Error(diff)
	}
}

// A pool-wide check must pass on exactly one machine or on any. The Holds field decides, whatever the text; only for older agents is
// the text parsed.
func TestHealth(t *testing.T) {
	yes, no := &provisionrv1.Proof{Holds: new(true), Found: "no doubt"}, &provisionrv1.Proof{Holds: new(false), Found: "yes: it does not"}
	for _, tt := range []struct {
		on     string
		proofs []*provisionrv1.Proof
		want   string
	}{
		{"one", []*provisionrv1.Proof{no, yes}, ""},
		{"one", []*provisionrv1.Proof{no, no}, "check leader holds on 0 machines, wanted exactly one"},
		{"one", []*provisionrv1.Proof{yes, yes}, "check leader holds on 2 machines, wanted exactly one"},
		{"any", []*provisionrv1.Proof{yes, yes}, ""},
		{"any", []*provisionrv1.Proof{no, {}}, "check leader holds on 0 machines, wanted at least one"},
		{"", []*provisionrv1.Proof{no, no}, ""},
	} {
		s := newFixture(&provisionrv1.PoolSpec{Checks: []*provisionrv1.Check{{Name: "leader", On: tt.on}}}, &status{Phase: ready}, &status{Phase: ready})
		for i, p := range tt.proofs {
			id := fmt.Sprint("m-", i+1)
			s.put(&provisionrv1.Proof{Machine: id, Observer: id, Assumption: "check.leader", Holds: p.Holds})
		}
		if got, poolState := s.view().Health(), s.view().Status().GetState(); got != tt.want || (poolState == poolview.StateReady) != (tt.want == "") {
			t.Errorf("on %s with %v: got %q and a pool that is %s, want %q", tt.on, tt.proofs, got, poolState, tt.want)
		}
	}
}

// A proof is the result of a check, made by an observing machine. m-1 is unreachable, so its proof about itself is marked as missing,
// and its proof about m-2 is dropped in favour of m-3's.
func TestProofsOfASilentObserverAreMissing(t *testing.T) {
	reported := timestamppb.New(time.Unix(1000, 0))
	s := newFixture(&provisionrv1.PoolSpec{},
		&status{Phase: unreachable, Agent: &provisionrv1.AgentStatus{Reported: reported}}, &status{Phase: ready}, &status{Phase: ready})
	own := &provisionrv1.Proof{Machine: "m-1", Observer: "m-1", Assumption: "services", State: proven}
	byLivePeer := &provisionrv1.Proof{Machine: "m-2", Observer: "m-3", Assumption: "peer.dns", State: proven}
	s.put(own, byLivePeer, &provisionrv1.Proof{Machine: "m-2", Observer: "m-1", Assumption: "peer.dns", State: proven})
	for id, want := range map[string]*provisionrv1.Proof{
		"m-1": {Machine: "m-1", Observer: "m-1", Assumption: "services",
			Missing: &provisionrv1.MissingProof{Reason: "the agent of web-1 is not connected", Observed: reported, Last: proven}},
		"m-2": byLivePeer,
	} {
		got := poolview.Proofs(s.Read(), id, poolview.WithoutSession(nil, false))
		if diff := cmp.Diff([]*provisionrv1.Proof{want}, got, protocmp.Transform()); diff != "" {
			t.Errorf("%s: %s", id, diff)
		}
	}
}

func TestOnlyWhatIsListedMayBeUnprovable(t *testing.T) {
	for _, tt := range []struct {
		assumption string
		state      provisionrv1.ProofState
		excused    bool
	}{
		{"clock", provisionrv1.ProofState_PROOF_STATE_UNPROVABLE, true},
		{"clock", provisionrv1.ProofState_PROOF_STATE_FAILED, false},
		{"firewall", provisionrv1.ProofState_PROOF_STATE_UNPROVABLE, false},
	} {
		proof := &provisionrv1.Proof{Assumption: tt.assumption, State: tt.state}
		if got := poolview.Objection(proof, []string{"clock"}); (got == nil) != tt.excused {
			t.Errorf("%v: got the objection %v, want it excused: %t", proof, got, tt.excused)
		}
	}
}

func TestDiskWarning(t *testing.T) {
	for want, d := range map[string]*provisionrv1.DiskUsage{
		"": {SizeBytes: 1 << 40, AvailableBytes: 50 << 30},
		"/data: running out of space: 50 of 1024 MiB are left": {SizeBytes: 1 << 30, AvailableBytes: 50 << 20},
		"/data: running out of inodes: 9 of 100 are left":      {SizeBytes: 1 << 30, AvailableBytes: 1 << 30, Inodes: 100, AvailableInodes: 9},
	} {
		d.Path = "/data"
		if got := findings.Line(poolview.DiskWarning("web-1", d)); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestOutcome(t *testing.T) {
	s := newFixture(&provisionrv1.PoolSpec{})
	revision := func(generation uint64, version string, size uint32) *provisionrv1.Revision {
		spec := &provisionrv1.PoolSpec{Size: size, Variables: map[string]string{"version": version}}
		return &provisionrv1.Revision{Pool: "web", Generation: generation, Spec: spec, Caller: &provisionrv1.Caller{Name: "ann"}}
	}
	back := revision(5, "a", 4)
	back.Undo, back.Proven = &provisionrv1.Undo{To: 1, Reason: "web-1 fails with it"}, true
	// Generations 2 and 3 change a variable, 4 only resizes, 5 undoes them, and 6 changes the variable again.
	s.put(revision(2, "b", 3), revision(3, "c", 3), revision(4, "c", 4), back, revision(6, "d", 4))
	s.pool.Metadata.Generation = 6
	for generation, want := range map[uint64]string{
		1: "generation 1 of pool web was superseded, and its history is no longer kept",
		2: "generation 2 of pool web was superseded by generation 3, from ann, before it was proven on all machines",
		3: "generation 3 of pool web was rolled back to generation 1: web-1 fails with it",
		5: "generation 5 of pool web was proven on all machines",
		6: "generation 6 of pool web is being rolled out",
	} {
		if got := poolview.Outcome(s.Read(), s.pool, generation).GetMessage(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestState(t *testing.T) {
	for name, tt := range map[string]struct {
		minSize *uint32
		second  provisionrv1.Phase
		want    string
	}{
		"all are ready":           {nil, ready, poolview.StateReady},
		"one is coming up":        {nil, booting, poolview.StateProgressing},
		"one is down":             {nil, degraded, poolview.StateDegraded},
		"one is silent":           {nil, unreachable, poolview.StateDegraded},
		"one is down, but spare":  {new(uint32(1)), degraded, poolview.StateReady},
		"the minimum is too high": {new(uint32(9)), ready, poolview.StateReady},
	} {
		s := newFixture(&provisionrv1.PoolSpec{MinSize: tt.minSize}, &status{Phase: ready}, &status{Phase: tt.second})
		if got := s.view().Status().GetState(); got != tt.want {
			t.Errorf("%s: got %s, want %s", name, got, tt.want)
		}
	}
}

func TestPoolInItsEarlyWavesIsNotReady(t *testing.T) {
	s := newFixture(&provisionrv1.PoolSpec{MinSize: new(uint32(1))}, &status{Phase: ready}, &status{Phase: ready})
	s.pool.Rollout = &provisionrv1.Rollout{Members: 2}
	if got := s.view().Status(); got.GetState() != poolview.StateProgressing {
		t.Errorf("got %v, want a pool that is progressing until its generation is released to all machines", got)
	}
}
