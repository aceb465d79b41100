package workflow

import (
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// maxMachines bounds the machines of one step.
const maxMachines = 10000

// pinMachines records in a new run which machines its steps select. A selection that depends on an earlier step, through its output
// or a pool or machine that it may create, is left until its own step begins.
func (p *planner) pinMachines() error {
	mayCreate := false
	for i, s := range p.run.GetSpec().GetSteps() {
		mayCreate = mayCreate || s.GetApply() != "" || s.GetScale() != nil || s.GetWorkflow() != nil
		work := s.GetMachines()
		if work == nil || slices.ContainsFunc(append([]string{work.GetPool(), work.GetRole()}, work.GetNames()...), usesOutput.MatchString) {
			continue
		}
		switch names, err := p.selectMachines(work); {
		case err == nil:
			p.run.Selected = append(p.run.Selected, &provisionrv1.StepMachines{Step: uint32(i), Names: names})
		case !mayCreate || !errs.Is(err, errs.NotFound):
			return errs.New(errs.KindOf(err), "cannot run workflow %s: step %s: %w", p.run.GetWorkflow(), s.GetName(), err)
		}
	}
	return nil
}

// pinned returns the machines that pinMachines recorded for a step.
func (p *planner) pinned(step uint32) (names []string, ok bool) {
	for _, s := range p.run.GetSelected() {
		if s.GetStep() == step {
			return s.GetNames(), true
		}
	}
	return nil, false
}

// stepMachines returns the machines of the step that is beginning.
func (p *planner) stepMachines() (machines []*provisionrv1.MachineRun, err error) {
	names, ok := p.pinned(p.step.GetStep())
	if !ok {
		names, err = p.selectMachines(p.spec().GetMachines())
	}
	for _, name := range names {
		id := p.snapshot.MachineNamed(name).GetMetadata().GetName()
		machines = append(machines, &provisionrv1.MachineRun{Id: id, Name: name, State: runstate.Pending, Attempt: 1})
	}
	return machines, err
}

// selectMachines returns the names of the machines that work selects now, each once: those that it names, then those of its pools.
func (p *planner) selectMachines(work *provisionrv1.MachineWork) ([]string, error) {
	r := p.renderer(nil)
	named, pool, role := r.list(work.GetNames()), r.text(work.GetPool()), r.text(work.GetRole())
	switch {
	case r.err != nil:
		return nil, r.err
	case work.GetPool() != "" && p.snapshot.Pool(pool) == nil:
		return nil, errs.New(errs.NotFound, "cannot find pool %q", pool)
	case work.GetRole() != "" && role == "":
		return nil, errs.New(errs.Invalid, "the role %s is empty", work.GetRole())
	}
	var machines []*provisionrv1.Machine
	for _, name := range named {
		m := p.snapshot.MachineNamed(name)
		if m == nil {
			return nil, errs.New(errs.NotFound, "cannot find machine %q", name)
		}
		machines = append(machines, m)
	}
	if pool != "" || role != "" || len(work.GetLabels()) > 0 {
		machines = append(machines, membersOf(p.snapshot, pool, role, work.GetLabels())...)
	}
	var names []string
	seen := map[string]bool{}
	for _, m := range machines {
		name := nameOf(p.snapshot, m)
		if !seen[name] && (work.GetState() == "" || work.GetState() == state.PhaseName(m.GetStatus().GetPhase())) {
			seen[name], names = true, append(names, name)
		}
	}
	if len(names) > maxMachines {
		return nil, errs.New(errs.Exhausted, "%d machines are selected, and the limit is %d", len(names), maxMachines)
	}
	return names, nil
}

// membersOf returns the machines that should be running in the matching pools. An empty name or role matches every pool.
func membersOf(s *state.Snapshot, name, role string, labels map[string]string) []*provisionrv1.Machine {
	var machines []*provisionrv1.Machine
	for pool := range s.Pools() {
		meta := pool.GetMetadata()
		if name != "" && name != meta.GetName() || role != "" && !slices.Contains(pool.GetSpec().GetRoles(), role) || !hasLabels(meta, labels) {
			continue
		}
		for slot := range s.SlotsOf(meta.GetName()) {
			switch m := s.Machine(slot.GetHolder()); m.GetStatus().GetPhase() {
			case provisionrv1.Phase_PHASE_CONVERGING, provisionrv1.Phase_PHASE_READY, provisionrv1.Phase_PHASE_DEGRADED, provisionrv1.Phase_PHASE_UNREACHABLE:
				machines = append(machines, m)
			}
		}
	}
	return machines
}

func hasLabels(meta *provisionrv1.Metadata, labels map[string]string) bool {
	for key, value := range labels {
		if have, ok := meta.GetLabels()[key]; !ok || have != value {
			return false
		}
	}
	return true
}

// nameOf returns a name that resolves to m: its slot, or its id if the slot belongs to another machine.
func nameOf(s *state.Snapshot, m *provisionrv1.Machine) string {
	if slot := m.GetSpec().GetSlot(); s.Slot(slot).GetHolder() == m.GetMetadata().GetName() {
		return slot
	}
	return m.GetMetadata().GetName()
}
