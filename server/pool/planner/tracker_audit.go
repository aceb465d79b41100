package planner

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/times"
)

// clone returns a memory whose entries for machines are its own.
func (mem Memory) clone() Memory {
	mem.Machines, mem.Presence, mem.around = maps.Clone(mem.Machines), maps.Clone(mem.Presence), nil
	for id, known := range mem.Machines {
		mem.Machines[id] = new(*known)
	}
	return mem
}

// PlanChecked is [Tracker.Plan], compared with a plan over all machines. If they differ, which is a defect, it drops all that was kept,
// plans again, and names what differed.
func (t *Tracker) PlanChecked(v View, now time.Time) (out Outcome, differ []string) {
	before := t.Memory.clone()
	out = t.Plan(v, now)
	t.audit(v, before.clone(), now, out, func(subject, _ string) { differ = append(differ, subject) })
	if len(differ) > 0 {
		t.Memory, t.snapshot = before, nil
		out = t.Plan(v, now)
	}
	return out, differ
}

// audit repeats a plan over all machines, from the memory as it was before, and reports what differs. Only the subject is fit for a log.
func (t *Tracker) audit(v View, mem Memory, now time.Time, got Outcome, report func(subject, detail string)) {
	mem.forgetMachines(v.Snapshot)
	pools := readAll(v.Snapshot)
	for len(got.Actions) > 0 && got.Actions[0].Op == CarryProofs {
		carry := got.Actions[0]
		t.auditCarry(v, mem.clone(), now, carry, report)
		got.Actions, pools = got.Actions[1:], slices.DeleteFunc(pools, func(ps *poolState) bool { return ps.name == carry.Pool })
	}
	actions, wake := t.planAfresh(v, &mem, now, pools)
	if got, want := spellOut(got.Actions), spellOut(actions); !slices.Equal(got, want) {
		report("actions", fmt.Sprintf("the plan has\n%s\nand a whole plan has\n%s", strings.Join(got, "\n"), strings.Join(want, "\n")))
	}
	if !times.Earliest(got.Wake, wake).Equal(got.Wake) {
		report("wake", fmt.Sprintf("the plan wakes at %s, and a whole plan at %s", got.Wake, wake))
	}
	if len(t.Machines) != len(mem.Machines) || !maps.Equal(t.Presence, mem.Presence) {
		report("presence", fmt.Sprintf("%d machines and %v are known, want %d and %v", len(t.Machines), t.Presence, len(mem.Machines), mem.Presence))
	}
	for id, want := range mem.Machines {
		if got := t.recall(id); got != *want {
			report("memory of "+id, fmt.Sprintf("the memory of %s is %+v, want %+v", id, got, *want))
		}
	}
}

// planAfresh observes and plans pools without anything that was kept of earlier plans.
func (t *Tracker) planAfresh(v View, mem *Memory, now time.Time, pools []*poolState) ([]Action, time.Time) {
	mem.observe(v, pools, t.agents, now)
	v.Memory = *mem
	return newPlanner(v, now, map[string][]*compiledFirewall{}).plan(pools)
}

// auditCarry reports the machines that a [CarryProofs] covers although a plan of its whole pool would not record them as proven.
func (t *Tracker) auditCarry(v View, mem Memory, now time.Time, carry Action, report func(subject, detail string)) {
	actions, _ := t.planAfresh(v, &mem, now, []*poolState{readWhole(v.Snapshot, carry.Pool)})
	proves := map[string]bool{}
	for _, a := range actions {
		if a.Phase.GetProvenGeneration() == carry.Generation {
			proves[a.Machine] = true
		}
	}
	for m := range v.Snapshot.MachinesOf(carry.Pool) {
		if id := m.GetMetadata().GetName(); m.GetStatus().GetPhase() != gone && !proves[id] && !slices.Contains(carry.Machines, id) {
			report("proof of "+id, fmt.Sprintf("generation %d is carried to %s, which has not proven it", carry.Generation, id))
		}
	}
}

// spellOut returns all fields of each action.
func spellOut(actions []Action) (lines []string) {
	type fields Action
	for _, a := range actions {
		if a.Ensured != nil {
			a.Reason, a.Firewall, a.Ensured = a.Ensured.Hash, nil, nil // Their addresses differ.
		}
		lines = append(lines, fmt.Sprint(fields(a)))
	}
	return lines
}
