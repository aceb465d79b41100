package api

import (
	"context"
	"iter"
	"maps"
	"slices"
	"strings"

	"google.golang.org/grpc/metadata"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// leftOutHeader names the selected slots in which a call reaches no machine. A message would count as a failure with older clients.
	leftOutHeader = "provisionr-left-out"
	// maxLeftOut bounds the names in it. More are folded into one value.
	maxLeftOut = 50
)

// targets are the machines that a call reaches, each once, and the slots that it selects in vain.
type targets struct {
	snapshot *state.Snapshot
	machines []*provisionrv1.Machine
	leftOut  map[string]bool
	// perSlot counts the machines.
	perSlot map[string]int
}

// hasName reports whether a machine is the one that its slot's name stands for.
func hasName(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return s.Slot(m.GetSpec().GetSlot()).GetHolder() == m.GetMetadata().GetName()
}

// nameOf labels a machine's results, so that those of two machines of one slot never mix.
func (t *targets) nameOf(m *provisionrv1.Machine) string {
	if hasName(t.snapshot, m) || t.perSlot[m.GetSpec().GetSlot()] == 1 {
		return m.GetSpec().GetSlot()
	}
	return m.GetMetadata().GetName()
}

func (t *targets) header() metadata.MD {
	if len(t.leftOut) == 0 {
		return nil
	}
	names := slices.SortedFunc(maps.Keys(t.leftOut), fold.Compare)
	if len(names) > maxLeftOut {
		names = []string{fold.Brief(names, maxLeftOut)}
	}
	return metadata.MD{leftOutHeader: names}
}

// selected returns the machines that a request's selector or selectors name, or an error if there are none. A pool stands for those of
// its running machines that are wanted.
func (s *machineService) selected(
	ctx context.Context, selector string, selectors []string, wanted func(*state.Snapshot, *provisionrv1.Machine) bool,
) (*targets, error) {
	if (selector == "") == (len(selectors) == 0) {
		return nil, errs.New(errs.Invalid, "cannot select machines: give either selector or selectors")
	}
	if selector != "" {
		selectors = []string{selector}
	}
	snapshot, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
	if err != nil {
		return nil, err
	}
	t, seen := &targets{snapshot: snapshot, leftOut: map[string]bool{}, perSlot: map[string]int{}}, map[*provisionrv1.Machine]bool{}
	for _, one := range slices.Compact(slices.SortedFunc(slices.Values(selectors), fold.Compare)) {
		machines, single, err := selectMachines(snapshot, one)
		if err != nil {
			return nil, err
		}
		for m := range machines {
			switch {
			case seen[m]:
			case single, state.Living(m) && wanted(snapshot, m):
				seen[m], t.machines = true, append(t.machines, m)
				t.perSlot[m.GetSpec().GetSlot()]++
			case m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE:
				t.leftOut[m.GetSpec().GetSlot()] = true
			}
		}
	}
	if len(t.machines) == 0 {
		return nil, errs.New(errs.NotFound, "cannot find a running machine in %q", fold.Names(selectors))
	}
	for _, m := range t.machines {
		delete(t.leftOut, t.nameOf(m))
	}
	return t, nil
}

// selectMachines returns the records that a selector covers: a single machine, pool/NAME or all.
func selectMachines(snapshot *state.Snapshot, selector string) (machines iter.Seq[*provisionrv1.Machine], single bool, err error) {
	switch pool, isPool := strings.CutPrefix(selector, "pool/"); {
	case selector == "all":
		return snapshot.Machines(), false, nil
	case isPool && snapshot.Pool(pool) == nil:
		return nil, false, notFound("pool", pool)
	case isPool:
		return snapshot.MachinesOf(pool), false, nil
	}
	m := snapshot.MachineNamed(selector)
	if m == nil {
		return nil, false, errs.New(errs.NotFound, "cannot find machine %q", selector).
			WithHint("a selector is a machine's name or id, pool/NAME, or all")
	}
	return slices.Values([]*provisionrv1.Machine{m}), true, nil
}
