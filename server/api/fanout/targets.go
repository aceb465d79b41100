package fanout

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
	"github.com/provisionr/provisionr/server/access/auth"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// leftOutHeader names the selected slots in which a call reaches no machine. A message would count as a failure with older clients.
	leftOutHeader = "provisionr-left-out"
	// maxLeftOut bounds the names in it. More are folded into one value.
	maxLeftOut = 50
)

// Targets are the machines that a call reaches, each once, and the slots that it selects in vain.
type Targets struct {
	snapshot *state.Snapshot
	Machines []*provisionrv1.Machine
	leftOut  map[string]bool
	// perSlot counts the machines.
	perSlot map[string]int
}

// HasName reports whether a machine is the one that its slot's name stands for.
func HasName(s *state.Snapshot, m *provisionrv1.Machine) bool {
	return s.Slot(m.GetSpec().GetSlot()).GetHolder() == m.GetMetadata().GetName()
}

// NameOf labels a machine's results, so that those of two machines of one slot never mix.
func (t *Targets) NameOf(m *provisionrv1.Machine) string {
	if HasName(t.snapshot, m) || t.perSlot[m.GetSpec().GetSlot()] == 1 {
		return m.GetSpec().GetSlot()
	}
	return m.GetMetadata().GetName()
}

// Header tells the client which slots are left out.
func (t *Targets) Header() metadata.MD {
	if len(t.leftOut) == 0 {
		return nil
	}
	names := slices.SortedFunc(maps.Keys(t.leftOut), fold.Compare)
	if len(names) > maxLeftOut {
		names = []string{fold.Brief(names, maxLeftOut)}
	}
	return metadata.MD{leftOutHeader: names}
}

// Select returns the machines that selectors name, or an error if there are none. A pool stands for those of
// its running machines that are wanted.
func Select(snapshot *state.Snapshot, selectors []string, wanted func(*state.Snapshot, *provisionrv1.Machine) bool) (*Targets, error) {
	t, seen := &Targets{snapshot: snapshot, leftOut: map[string]bool{}, perSlot: map[string]int{}}, map[*provisionrv1.Machine]bool{}
	for _, one := range slices.Compact(slices.SortedFunc(slices.Values(selectors), fold.Compare)) {
		machines, single, err := selectMachines(snapshot, one)
		if err != nil {
			return nil, err
		}
		for m := range machines {
			switch {
			case seen[m]:
			case single, state.Living(m) && wanted(snapshot, m):
				seen[m], t.Machines = true, append(t.Machines, m)
				t.perSlot[m.GetSpec().GetSlot()]++
			case m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE:
				t.leftOut[m.GetSpec().GetSlot()] = true
			}
		}
	}
	if len(t.Machines) == 0 {
		return nil, errs.New(errs.NotFound, "cannot find a running machine in %q", fold.Names(selectors))
	}
	for _, m := range t.Machines {
		delete(t.leftOut, t.NameOf(m))
	}
	return t, nil
}

// selectMachines returns the records that a selector covers: a single machine, pool/NAME or all.
func selectMachines(snapshot *state.Snapshot, selector string) (machines iter.Seq[*provisionrv1.Machine], single bool, err error) {
	switch pool, isPool := strings.CutPrefix(selector, "pool/"); {
	case selector == "all":
		return snapshot.Machines(), false, nil
	case isPool && snapshot.Pool(pool) == nil:
		return nil, false, errs.New(errs.NotFound, "cannot find pool %q", pool)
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

// SelectVisible returns the running machines that the selectors name and the caller may see. No selector means all.
func SelectVisible(ctx context.Context, snapshot *state.Snapshot, selectors []string) (*Targets, error) {
	if len(selectors) == 0 {
		selectors = []string{"all"}
	}
	t, seen := &Targets{snapshot: snapshot, perSlot: map[string]int{}}, map[*provisionrv1.Machine]bool{}
	for _, one := range slices.Compact(slices.Sorted(slices.Values(selectors))) {
		pool, isPool := strings.CutPrefix(one, "pool/")
		if !isPool {
			pool = snapshot.MachineNamed(one).GetSpec().GetPool()
		}
		if one != "all" && !auth.Sees(ctx, pool) {
			return nil, errs.New(errs.Denied, "cannot ask %.128q: it is outside the caller's pools", one).WithHint("`provisionr whoami` lists them")
		}
		machines, single, err := selectMachines(snapshot, one)
		if err != nil {
			return nil, err
		}
		for m := range machines {
			if !seen[m] && (single || state.Living(m)) && auth.Sees(ctx, m.GetSpec().GetPool()) {
				seen[m], t.Machines = true, append(t.Machines, m)
				t.perSlot[m.GetSpec().GetSlot()]++
			}
		}
	}
	return t, nil
}
