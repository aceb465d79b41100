package console

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

type matrixView struct {
	Assumptions []string
	Machines    paged[*provisionrv1.Machine]
	// Outcomes holds, by machine ID and assumption, the worst result of any observer.
	Outcomes      map[string]map[string]string
	Total, Failed int
}

func (r *request) listProofs(ctx context.Context, pool string) (*provisionrv1.ListProofsResponse, error) {
	return r.pools.ListProofs(ctx, &provisionrv1.ListProofsRequest{Pool: pool, Consistency: local})
}

func poolProofs(ctx context.Context, r *request, pool *provisionrv1.Pool, p *page) error {
	list, err := r.listProofs(ctx, nameOf(pool))
	p.view, p.Data, p.Command = "matrix", newMatrix(r.URL, list), command("verify", nameOf(pool))
	return err
}

// newMatrix arranges proofs by machine and assumption. Machines with a failure come first.
func newMatrix(u *url.URL, list *provisionrv1.ListProofsResponse) matrixView {
	v := matrixView{Total: len(list.GetProofs()), Outcomes: map[string]map[string]string{}}
	assumptions, failing := map[string]bool{}, map[string]bool{}
	for _, proof := range list.GetProofs() {
		assumptions[proof.GetAssumption()] = true
		if proof.GetState() == provisionrv1.ProofState_PROOF_STATE_FAILED {
			failing[proof.GetMachine()] = true
			v.Failed++
		}
	}
	v.Assumptions = slices.Sorted(maps.Keys(assumptions))
	v.Machines = paginate(u, "page", firstIf(sortedBySlot(list.GetMachines()), func(m *provisionrv1.Machine) bool { return failing[nameOf(m)] }))
	for _, m := range v.Machines.Rows {
		v.Outcomes[nameOf(m)] = map[string]string{}
	}
	for _, proof := range list.GetProofs() {
		if row := v.Outcomes[proof.GetMachine()]; row != nil {
			row[proof.GetAssumption()] = worse(row[proof.GetAssumption()], word(proof.GetState()))
		}
	}
	return v
}

func worse(a, b string) string {
	order := []string{"proven", "unprovable", "failed"}
	if slices.Index(order, a) > slices.Index(order, b) {
		return a
	}
	return b
}

// evidence is what all observers found about one assumption on one machine.
type evidence struct {
	Assumption, State string
	Observations      []observation
}

type observation struct {
	*provisionrv1.Proof
	// By names the observer.
	By string
}

func (e evidence) failed() bool { return e.State == "failed" }

// evidenceOf returns the proofs about a machine, failures first.
func (r *request) evidenceOf(ctx context.Context, m *provisionrv1.Machine) ([]evidence, error) {
	if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return nil, nil // Its pool may be gone too.
	}
	list, err := r.listProofs(ctx, m.GetSpec().GetPool())
	observers := map[string]string{}
	for _, other := range list.GetMachines() {
		observers[nameOf(other)] = other.GetSpec().GetSlot()
	}
	observers[nameOf(m)] = "itself"
	found := map[string]evidence{}
	for _, proof := range list.GetProofs() {
		if proof.GetMachine() == nameOf(m) {
			name, by := proof.GetAssumption(), cmp.Or(observers[proof.GetObserver()], proof.GetObserver())
			found[name] = evidence{name, worse(found[name].State, word(proof.GetState())), append(found[name].Observations, observation{proof, by})}
		}
	}
	all := slices.SortedFunc(maps.Values(found), func(a, b evidence) int { return cmp.Compare(a.Assumption, b.Assumption) })
	return firstIf(all, evidence.failed), err
}

func machineProofs(ctx context.Context, r *request, m *provisionrv1.Machine, p *page) (err error) {
	p.view, p.Command = "proofs", command("describe machine", m.GetSpec().GetSlot())
	p.Data, err = r.evidenceOf(ctx, m)
	return err
}
