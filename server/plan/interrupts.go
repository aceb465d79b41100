package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/waveplan"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Sample is the machines of a pool that predict what a change interrupts.
type Sample struct {
	// Ask holds the plans that the caller completes with the machines' answers.
	Ask []*provisionrv1.MachinePlan

	plan *Plan
	pool *provisionrv1.Pool
	// closes means that the change also closes a port.
	closes bool
	// order lists the interruptions in the order first reported; machines maps each to the affected machines.
	order    []string
	machines map[string][]string
	// asked counts the answers, and others the machines outside the sample. unknown lists those that could not answer, and why is the first
	// reason.
	asked, others int
	unknown       []string
	why           string
}

// Sample picks at most limit machines for a caller with a role, or returns nil if the change reconfigures no pool. connected holds the
// machines whose agents have a session.
func (r *Plan) Sample(c *provisionrv1.Change, role provisionrv1.Role, connected map[string]bool, limit int) *Sample {
	if c.Kind != "Pool" || c.Action != Update || !reconfigured(r.Before, r.After, c.Name) {
		return nil
	}
	e := &Sample{plan: r, pool: r.After.Pool(c.Name), machines: map[string][]string{}}
	e.closes = r.closesPort(c.Name)
	old := oldAgents(r.After, e.pool)
	for _, p := range Machines(r.After, e.pool) {
		switch status := r.After.Machine(p.Id).GetStatus(); {
		case old[p.Machine]:
			e.silent(p.Machine, agentTooOld)
		case p.Error != "":
			// It is created, replaced or deleted, not updated.
		case role < provisionrv1.Role_ROLE_OPERATOR:
			e.silent(p.Machine, "previewing a manifest on machines requires the operator role")
		case !connected[p.Id]:
			e.silent(p.Machine, "the agent is not connected")
		case status.GetAgent() == nil:
			e.silent(p.Machine, "the agent has not reported yet")
		case !status.GetAgent().GetTakesTurns():
			e.silent(p.Machine, "the agent is from an older release and restarts services without waiting for other machines")
		case len(e.Ask) == limit:
			e.others++
		default:
			e.Ask = append(e.Ask, p)
		}
	}
	return e
}

func (e *Sample) silent(machine, why string) {
	e.unknown, e.why = append(e.unknown, machine), cmp.Or(e.why, why)
}

func (e *Sample) add(p *provisionrv1.MachinePlan) {
	if p.GetError() != "" {
		e.silent(p.GetMachine(), p.GetError())
		return
	}
	interrupts := slices.ContainsFunc(p.Resources, func(r *provisionrv1.ResourcePlan) bool { return r.Interrupts != "" })
	unchecked := slices.ContainsFunc(p.Resources, func(r *provisionrv1.ResourcePlan) bool { return r.Error != "" })
	if unchecked && !interrupts {
		e.silent(p.GetMachine(), "some settings could not be checked, which `provisionr plan --machines` lists")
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

// Describe adds the interruptions to a change. Call it once, when the machines have answered. turns are the durations of earlier turns.
func (e *Sample) Describe(c *provisionrv1.Change, turns []time.Duration) {
	for _, p := range e.Ask {
		e.add(p)
	}
	lines, sentences := (*listing)(&c.Interrupts), (*listing)(&OverviewOf(c).Interruptions)
	if len(e.Ask)+len(e.unknown) > 0 {
		*sentences = slices.DeleteFunc(*sentences, func(s string) bool { return s == notAsked })
	}
	for i, what := range e.order {
		if i == text.MaxNamed {
			lines.add("and %d more", len(e.order)-i)
			break
		}
		where := e.where(len(e.machines[what]), !strings.HasPrefix(what, "reload "), turns)
		lines.add("%s, %s", what, where)
	}
	e.addSentences(sentences, turns)
	if len(e.order) > 0 && e.closes {
		const clients = "clients of the closed ports, at once, even while a restart waits or after it is rejected: " +
			"to move a service to another port, keep the old one open until the rollout is done"
		lines.add(clients)
		sentences.add("this cuts off " + clients)
	}
	if len(e.order) == 0 && e.asked > 0 {
		lines.add("nothing on %s", text.Count(e.asked, "machine"))
		if e.others+len(e.unknown) > 0 {
			sentences.add("the new settings restart no service on the %s that answered", text.Count(e.asked, "machine"))
		}
	}
	if len(e.unknown) > 0 {
		lines.add("unknown for %s: %s", text.Few(e.unknown), e.why)
		sentences.add("it is not known whether services are interrupted on %s: %s", machineNames(e.unknown), e.why)
	}
	e.plan.sayIfUninterrupted(c)
}

// addSentences adds one sentence for each action, however many reasons the agents give for it.
func (e *Sample) addSentences(sentences *listing, turns []time.Duration) {
	var actions []string
	reasons, machines := map[string][]string{}, map[string][]string{}
	for _, what := range e.order {
		action, why, hasReason := strings.Cut(what, ": ")
		if machines[action] == nil {
			actions = append(actions, action)
		}
		machines[action] = append(machines[action], e.machines[what]...)
		if hasReason {
			reasons[action] = append(reasons[action], why)
		}
	}
	for i, action := range actions {
		if i == text.MaxNamed {
			sentences.add("`provisionr plan --machines` lists %s", text.Count(len(actions)-i, "more interruption"))
			break
		}
		slices.Sort(machines[action])
		where := e.where(len(slices.Compact(machines[action])), !strings.HasPrefix(action, "reload "), turns)
		sentences.add("%s", interruption(action, where, reasons[action]))
	}
}

// interruption makes a sentence of an action that agents predict, such as "restart db.service".
func interruption(action, where string, reasons []string) string {
	if len(reasons) > 0 {
		where += " (" + text.Few(reasons) + ")"
	}
	switch work, services, whileRunning := strings.Cut(action, " under "); {
	case action == "not known":
		return "it is not known whether services are interrupted " + where
	case whileRunning:
		return fmt.Sprintf("this will %s, which may interrupt %s %s", work, services, where)
	case strings.HasPrefix(action, "reload "):
		return fmt.Sprintf("this will %s, without a restart, %s", action, where)
	}
	return fmt.Sprintf("this will %s %s", action, where)
}

// where describes how many machines are affected, and for a change by turns how many at a time and the estimated duration.
func (e *Sample) where(n int, byTurns bool, turns []time.Duration) string {
	line := "on " + text.Count(n, "machine")
	if e.others > 0 {
		line = fmt.Sprintf("on %d of %d sampled machines (%d in total)", n, e.asked, e.asked+e.others+len(e.unknown))
		n = n * (e.asked + e.others) / e.asked
	}
	if n == 1 {
		return line
	}
	together := min(n, max(1, state.MaxUnavailable(e.pool)))
	if byTurns {
		line += ", " + atATime(together)
	}
	if r := e.pool.GetRollout(); r.GetSettled() != e.pool.GetMetadata().GetGeneration() {
		line += fmt.Sprintf(", in %d waves", waveplan.Count(e.pool.GetSpec().GetRollout().GetWaves(), int(state.Members(e.pool))))
	}
	if byTurns && len(turns) > 0 {
		turns = slices.Sorted(slices.Values(turns))
		took := turns[len(turns)/2] * time.Duration((n+together-1)/together)
		line += fmt.Sprintf(", taking about %s", max(took.Round(time.Second), time.Second))
	}
	return line
}
