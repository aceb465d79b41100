package api

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/change"
	"github.com/provisionr/provisionr/server/state"
)

// interruptTimeout limits how long a plan waits for machines. It is short because a user is waiting.
const interruptTimeout = 5 * time.Second

// interrupts asks connected machines what the changes would interrupt. It samples at most FanOut machines of each pool.
func (s *manifestService) interrupts(ctx context.Context, snapshot, after *state.Snapshot, changes []*provisionrv1.Change) {
	ctx, cancel := context.WithTimeout(ctx, interruptTimeout)
	defer cancel()
	connected, _ := s.Agents.Connected()
	var history map[string]rolloutHistory
	for _, c := range changes {
		if c.Kind != "Pool" || c.Action != actionUpdate {
			continue
		}
		pool := after.Pool(c.Name)
		if !reconfigured(snapshot, after, c.Name) {
			continue
		}
		e := &estimate{pool: pool, machines: map[string][]string{}}
		plans := map[string]*provisionrv1.MachinePlan{}
		var asked []*provisionrv1.Machine
		for _, t := range targets(after, pool) {
			switch {
			case t.plan.Error != "" || t.machine.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_READY:
				// It will be replaced, or is not in service.
			case auth.FromContext(ctx).RoleOn(c.Name) < provisionrv1.Role_ROLE_OPERATOR:
				e.silent(t.plan.Machine, "previewing a manifest on machines requires the operator role")
			case !connected[t.plan.Id]:
				e.silent(t.plan.Machine, "the agent is not connected")
			case !t.machine.GetStatus().GetAgent().GetTakesTurns():
				e.silent(t.plan.Machine, "the agent is from an older release and restarts services without waiting for a turn")
			case len(asked) == FanOut:
				e.others++
			default:
				asked, plans[t.plan.Id] = append(asked, t.machine), t.plan
			}
		}
		var room atomic.Int64
		room.Store(maxPreviews)
		fanOut(asked, func(m *provisionrv1.Machine) { s.preview(ctx, after, plans[m.GetMetadata().GetName()], &room) })
		for _, m := range asked {
			e.add(plans[m.GetMetadata().GetName()])
		}
		if history == nil {
			history = rolloutHistories(snapshot)
		}
		c.Interrupts = e.lines(history[c.Name].turns)
	}
}

// estimate collects the interruptions that machines predict.
type estimate struct {
	pool *provisionrv1.Pool
	// order lists the interruptions in the order first reported; machines maps each to the affected machines.
	order    []string
	machines map[string][]string
	// asked counts the answers, and others the machines outside the sample. unknown lists those that could not answer, and why is the first
	// reason.
	asked, others int
	unknown       []string
	why           string
}

func (e *estimate) silent(machine, why string) {
	if e.unknown = append(e.unknown, machine); e.why == "" {
		e.why = why
	}
}

func (e *estimate) add(p *provisionrv1.MachinePlan) {
	if p.GetError() != "" {
		e.silent(p.GetMachine(), p.GetError())
		return
	}
	e.asked++
	for _, r := range p.GetResources() {
		what := r.GetInterrupts()
		if what == "" || slices.Contains(e.machines[what], p.GetMachine()) {
			continue
		}
		if e.machines[what] == nil {
			e.order = append(e.order, what)
		}
		e.machines[what] = append(e.machines[what], p.GetMachine())
	}
}

// lines describes each interruption. turns are the durations of earlier turns.
func (e *estimate) lines(turns []time.Duration) []string {
	var out []string
	for i, what := range e.order {
		if i == maxNamed {
			out = append(out, fmt.Sprintf("and %d more", len(e.order)-i))
			break
		}
		out = append(out, what+e.where(len(e.machines[what]), turns))
	}
	if len(e.order) == 0 && e.asked > 0 {
		out = append(out, fmt.Sprintf("nothing on %s", counted(e.asked, "machine")))
	}
	if len(e.unknown) > 0 {
		out = append(out, fmt.Sprintf("unknown for %s: %s", few(e.unknown), e.why))
	}
	return out
}

// where describes how many machines are affected, how many at a time, and the estimated duration.
func (e *estimate) where(n int, turns []time.Duration) string {
	text := ", on " + counted(n, "machine")
	if e.others > 0 {
		text = fmt.Sprintf(", on %d of %d sampled machines (%d in total)", n, e.asked, e.asked+e.others+len(e.unknown))
		n = n * (e.asked + e.others) / e.asked
	}
	if n == 1 {
		return text
	}
	together := min(n, max(1, state.MaxUnavailable(e.pool)))
	text += map[bool]string{true: ", one at a time", false: fmt.Sprintf(", %d at a time", together)}[together == 1]
	if r := e.pool.GetRollout(); r.GetSettled() != e.pool.GetMetadata().GetGeneration() {
		text += fmt.Sprintf(", in %d waves", change.Waves(e.pool.GetSpec().GetRollout(), int(state.Members(e.pool))))
	}
	if len(turns) > 0 {
		turns = slices.Sorted(slices.Values(turns))
		took := turns[len(turns)/2] * time.Duration((n+together-1)/together)
		text += fmt.Sprintf(", about %s", max(took.Round(time.Second), time.Second))
	}
	return text
}
