package findings

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Result is what is known now about one assumption on one machine. A greater result is worse.
type Result int

// The results.
const (
	Proven Result = iota
	// Unprovable cannot be checked, and the pool allows that.
	Unprovable
	// Missing was never reported, or cannot be repeated.
	Missing
	// Failed was found false, or cannot be checked although the pool requires it.
	Failed
)

func (r Result) String() string { return [...]string{"proven", "unprovable", "missing", "failed"}[r] }

// Totals counts results.
type Totals [Failed + 1]int

// Hold reports whether no result is failed or missing.
func (t Totals) Hold() bool { return t[Failed]+t[Missing] == 0 }

func (t Totals) String() string {
	return fmt.Sprintf("%d proven, %d failed, %d not provable, %d missing", t[Proven], t[Failed], t[Unprovable], t[Missing])
}

// Sheet holds a pool's proofs by machine and assumption.
type Sheet struct {
	Pool *provisionrv1.Pool
	// Machines are sorted by slot, and exclude those that leave.
	Machines []*provisionrv1.Machine
	// Assumptions are those that any of the machines has a proof of.
	Assumptions []string

	// rows has an entry for each machine ID.
	rows map[string]*row
}

type row struct {
	name   string
	leaves bool
	// proofs are sorted by assumption.
	proofs []*provisionrv1.Proof
	// reported counts the results of the assumptions that have proofs.
	reported Totals
}

// NewSheet arranges the answer of ListProofs or VerifyPool.
func NewSheet(pool *provisionrv1.Pool, list *provisionrv1.ListProofsResponse) Sheet {
	s := Sheet{Pool: pool, rows: make(map[string]*row, len(list.GetMachines()))}
	for _, m := range list.GetMachines() {
		s.rows[m.GetMetadata().GetName()] = &row{name: Name(m), leaves: Leaves(m)}
		if !Leaves(m) {
			s.Machines = append(s.Machines, m)
		}
	}
	slices.SortStableFunc(s.Machines, func(a, b *provisionrv1.Machine) int {
		return cmp.Or(cmp.Compare(a.GetSpec().GetIndex(), b.GetSpec().GetIndex()),
			a.GetMetadata().GetCreated().AsTime().Compare(b.GetMetadata().GetCreated().AsTime()))
	})
	for proofs := range runs(list.GetProofs(), (*provisionrv1.Proof).GetMachine) {
		id := proofs[0].GetMachine()
		if s.rows[id] == nil {
			s.rows[id] = &row{}
		}
		s.rows[id].proofs = append(s.rows[id].proofs, proofs...)
	}
	assumptions := map[string]bool{}
	for _, r := range s.rows {
		slices.SortStableFunc(r.proofs, func(a, b *provisionrv1.Proof) int { return compareAssumption(a, b.GetAssumption()) })
		for proofs := range runs(r.proofs, (*provisionrv1.Proof).GetAssumption) {
			if !r.leaves {
				assumptions[proofs[0].GetAssumption()] = true
				r.reported[s.worst(proofs)]++
			}
		}
	}
	known := spec.Assumptions()
	s.Assumptions = slices.SortedFunc(maps.Keys(assumptions), func(a, b string) int {
		return cmp.Or(cmp.Compare(place(known, a), place(known, b)), cmp.Compare(a, b))
	})
	return s
}

// runs yields the longest stretches of proofs that have the same key.
func runs(proofs []*provisionrv1.Proof, key func(*provisionrv1.Proof) string) iter.Seq[[]*provisionrv1.Proof] {
	return func(yield func([]*provisionrv1.Proof) bool) {
		for from, to := 0, 0; from < len(proofs); from = to {
			for to < len(proofs) && key(proofs[to]) == key(proofs[from]) {
				to++
			}
			if !yield(proofs[from:to]) {
				return
			}
		}
	}
}

func compareAssumption(p *provisionrv1.Proof, assumption string) int {
	return strings.Compare(p.GetAssumption(), assumption)
}

func (s Sheet) row(id string) row {
	if r := s.rows[id]; r != nil {
		return *r
	}
	return row{}
}

// place follows spec.Assumptions. Checks, and what only a newer agent proves, come last.
func place(known []string, assumption string) int {
	if i := slices.Index(known, assumption); i >= 0 {
		return i
	}
	return len(known)
}

// Name returns the slot of a machine ID, or the ID.
func (s Sheet) Name(id string) string { return cmp.Or(s.row(id).name, id) }

// Proofs returns what each observer reported about an assumption on a machine.
func (s Sheet) Proofs(m *provisionrv1.Machine, assumption string) []*provisionrv1.Proof {
	all := s.row(m.GetMetadata().GetName()).proofs
	from, _ := slices.BinarySearchFunc(all, assumption, compareAssumption)
	to := from
	for to < len(all) && all[to].GetAssumption() == assumption {
		to++
	}
	return all[from:to:to]
}

// ResultOf returns one observer's result.
func (s Sheet) ResultOf(p *provisionrv1.Proof) Result {
	switch p.GetState() {
	case provisionrv1.ProofState_PROOF_STATE_PROVEN:
		return Proven
	case provisionrv1.ProofState_PROOF_STATE_FAILED:
		return Failed
	case provisionrv1.ProofState_PROOF_STATE_UNPROVABLE:
		allowed := slices.Contains(s.Pool.GetSpec().GetVerify().GetUnprovable(), p.GetAssumption())
		if allowed || p.GetObserver() != p.GetMachine() {
			return Unprovable
		}
		return Failed
	}
	return Missing
}

// Result returns the worst result of any observer. A silent peer is ignored while another observer can repeat the proof.
func (s Sheet) Result(m *provisionrv1.Machine, assumption string) Result {
	return s.worst(s.Proofs(m, assumption))
}

func (s Sheet) worst(proofs []*provisionrv1.Proof) Result {
	worst, counted := Proven, false
	for _, p := range proofs {
		result := s.ResultOf(p)
		if silentPeer := result == Missing && p.GetObserver() != p.GetMachine(); !silentPeer {
			worst, counted = max(worst, result), true
		}
	}
	if !counted {
		return Missing
	}
	return worst
}

// Totals counts the results of machines that do not leave.
func (s Sheet) Totals(machines ...*provisionrv1.Machine) Totals {
	var t Totals
	for _, m := range machines {
		t[Missing] += len(s.Assumptions)
		for result, n := range s.row(m.GetMetadata().GetName()).reported {
			t[result] += n
			t[Missing] -= n
		}
	}
	return t
}

// Gap is the missing results that have one cause.
type Gap struct {
	// Slot is the machine that should have reported them.
	Slot   string
	Reason string
	// Observed is when it last did. It is nil if it never has.
	Observed    *timestamppb.Timestamp
	Assumptions []string
}

// GapOf explains a result that is [Missing].
func (s Sheet) GapOf(m *provisionrv1.Machine, assumption string) Gap {
	gap := Gap{Slot: Name(m), Reason: "not reported yet", Assumptions: []string{assumption}}
	given, newest := max(s.Pool.GetRollout().GetSettled(), m.GetStatus().GetRelease()), s.Pool.GetMetadata().GetGeneration()
	if given != 0 && given < newest && m.GetStatus().GetProvenGeneration() == given {
		gap.Reason = fmt.Sprintf("the rollout of generation %d has not reached this machine", newest)
	}
	for _, p := range s.Proofs(m, assumption) {
		if missing := p.GetMissing(); missing != nil {
			gap.Slot, gap.Reason, gap.Observed = s.Name(p.GetObserver()), missing.GetReason(), missing.GetObserved()
			break
		}
	}
	return gap
}

// Gaps explains all missing results, with one entry for a silent machine however much it has observed.
func (s Sheet) Gaps() []Gap {
	type cause struct {
		slot     string
		reported bool
	}
	var gaps []Gap
	places := map[cause]int{}
	for _, m := range s.Machines {
		if s.Totals(m)[Missing] == 0 {
			continue
		}
		for _, a := range s.Assumptions {
			if s.Result(m, a) != Missing {
				continue
			}
			gap := s.GapOf(m, a)
			key := cause{gap.Slot, gap.Observed != nil}
			if i, ok := places[key]; ok {
				gaps[i].Assumptions = append(gaps[i].Assumptions, a)
			} else {
				places[key], gaps = len(gaps), append(gaps, gap)
			}
		}
	}
	return gaps
}

// Objection returns what speaks against a machine apart from its results, or nil. All proofs may hold on a machine that is not
// ready, for example because its agent has not got as far as the others.
func (s Sheet) Objection(m *provisionrv1.Machine) *provisionrv1.Failure {
	status := m.GetStatus()
	switch failure := FailureOf(m); {
	case failure != nil:
		return failure
	case status.GetQuarantined() != "":
		return &provisionrv1.Failure{Cause: "it is quarantined: " + status.GetQuarantined()}
	case status.GetPhase() != provisionrv1.Phase_PHASE_READY:
		phase := strings.ToLower(strings.TrimPrefix(status.GetPhase().String(), "PHASE_"))
		return &provisionrv1.Failure{Cause: "it is " + phase + ", not ready", Since: status.GetSince()}
	case len(s.Assumptions) == 0:
		return &provisionrv1.Failure{Cause: "it has no proofs"}
	}
	// The proofs of a machine that has put a change off show only that it works as before.
	if why := Unapplied(status.GetAgent(), status.GetHold()); why != "" {
		return &provisionrv1.Failure{Cause: "it is not up to date, because " + why, Command: "provisionr rollout status " + m.GetSpec().GetPool()}
	}
	return nil
}

// PoolObjection returns what speaks against the pool as a whole, or "": it lacks machines, or it is degraded although no machine
// is at fault, for example by a check that must pass on exactly one.
func (s Sheet) PoolObjection() string {
	slots := map[string]bool{}
	for _, m := range s.Machines {
		slots[Name(m)] = true
	}
	name, size, status := s.Pool.GetMetadata().GetName(), int(s.Pool.GetSpec().GetSize()), s.Pool.GetStatus()
	switch {
	case len(slots) < size:
		return fmt.Sprintf("pool %s has %d of its %d machines", name, len(slots), size)
	case status.GetState() == "degraded" && s.machinesHold():
		return fmt.Sprintf("pool %s is degraded: %s", name, status.GetMessage())
	}
	return ""
}

// Holds reports whether nothing is failed or missing, and nothing speaks against any machine or the pool.
func (s Sheet) Holds() bool { return s.machinesHold() && s.PoolObjection() == "" }

func (s Sheet) machinesHold() bool {
	return !slices.ContainsFunc(s.Machines, func(m *provisionrv1.Machine) bool { return !s.Totals(m).Hold() || s.Objection(m) != nil })
}
