package workflow

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/runplan"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// While a run waits for approval, its plan is recomputed whenever a pool or workflow changes, within these limits. Each answer also
	// triggers an immediate recomputation, so the intervals only determine how soon approvers see a change.
	minReplanInterval = 5 * time.Second
	maxReplanInterval = 5 * time.Minute
	// maxWrites bounds the attempts to write objects that keep changing between their check and the write.
	maxWrites = 8
)

// review is a plan of a run's remaining steps that needs approval.
//
// An approval covers only the plan that the approvers saw. For example, if they approved a step that scales web from 3 machines to 2,
// and someone grows web to 10 before the step begins, the run requests a new approval. [executor.writeAsApproved] makes that
// comparison.
type review struct {
	plan []*provisionrv1.StepPlan
	// repeatApproval is the approval that must be repeated because the current step differs from its approved plan. It is nil for a first
	// request.
	repeatApproval *provisionrv1.Approval
}

// watchPlan is the operation that computes the plan of a run that waits for approval, and reports it again whenever it changes.
type watchPlan struct{}

func (watchPlan) execute(ctx context.Context, x *executor) outcome {
	gate := state.CurrentStep(x.run).GetGate()
	plan, havePlan := gate.GetPlan(), runplan.Shown(gate) != ""
	for ctx.Err() == nil {
		changed := x.Store.Watch(state.TablePools, state.TableWorkflows)
		err := retryWhileUnavailable(ctx, func() error {
			// A quick plan, which does not query providers or machines, is enough to detect a change.
			if havePlan {
				quick, err := newDrafter(ctx, x.Store.Read(), x.Actor, x.run, false).draftRemaining(x.run)
				if err != nil || runplan.Fingerprint(quick...) == runplan.Fingerprint(plan...) {
					return err
				}
			}
			whole, err := Plan(ctx, x.Store.Read(), x.Actor, x.run)
			if err == nil {
				plan, havePlan = whole, true
			}
			return err
		})
		if err != nil {
			return outcomeOf(err)
		}
		x.report(ctx, outcome{review: &review{plan: plan}})
		times.Sleep(ctx, minReplanInterval)
		select {
		case <-changed:
		case <-time.After(maxReplanInterval):
		case <-ctx.Done():
		}
	}
	return outcome{}
}

// approvedPlan returns the newest gate (an approval request with its answers) that approved a run's current step, and the plan of that
// step as approved. A run started by another run is bound by its parent's approval. Both results are nil if no plan was approved.
func approvedPlan(s *state.Snapshot, run *provisionrv1.WorkflowRun) (*provisionrv1.Gate, *provisionrv1.StepPlan) {
	var gate *provisionrv1.Gate
	for _, step := range run.GetSteps() {
		if g := step.GetGate(); runplan.Shown(g) != "" && len(g.GetAnswers()) >= state.Quorum(g.GetApproval()) {
			gate = g
		}
	}
	plan := gate.GetPlan()
	if parent := s.Run(run.GetParent()); gate == nil && parent != nil {
		var call *provisionrv1.StepPlan
		gate, call = approvedPlan(s, parent)
		plan = call.GetSteps()
	}
	i := slices.IndexFunc(plan, func(p *provisionrv1.StepPlan) bool { return p.GetStep() == state.CurrentStep(run).GetStep() })
	if i < 0 {
		return nil, nil
	}
	return gate, plan[i]
}

// writeAsApproved calls write, which commits the change of an apply, scale or workflow step. If the step's effects differ from the
// approved plan, it returns a request for a new approval instead.
//
// write must fail with kind Conflict or Stale if an object's version differs from the one in seen; the check is then repeated. If ok is
// false, the caller must end the operation with out.
func (x *executor) writeAsApproved(ctx context.Context, write func(requestID string, seen Versions) error) (out outcome, ok bool) {
	gate, approved := approvedPlan(x.Store.Read(), x.run)
	// No approval covers this step, so there is nothing to compare.
	if approved == nil {
		err := retryWhileUnavailable(ctx, func() error { return write(x.key, nil) })
		return outcomeOf(err), err == nil
	}
	for attempt := 1; ; attempt++ {
		var newPlan []*provisionrv1.StepPlan
		err := retryWhileUnavailable(ctx, func() (err error) {
			d := newDrafter(ctx, x.Store.Read(), x.Actor, x.run, false)
			current := d.draftStep(x.run, int(approved.GetStep()), 1)
			switch {
			case d.err != nil:
				return d.err
			case d.differsFromApproved(x.run, gate, approved, current):
				newPlan, err = Plan(ctx, d.snapshot, x.Actor, x.run)
				return err
			}
			// Each attempt needs its own request ID, because the Raft log remembers the refusal of an ID. A new leader generates the
			// same IDs, and therefore does not repeat a write that succeeded.
			return write(fmt.Sprint(x.key, ".", gate.GetAsked().AsTime().UnixNano(), ".", attempt), d.seen)
		})
		if err == nil && newPlan != nil {
			return outcome{review: &review{plan: newPlan, repeatApproval: gate.GetApproval()}}, false
		}
		if raced := errs.Is(err, errs.Conflict) || errs.Is(err, errs.Stale); !raced || attempt == maxWrites {
			return outcomeOf(err), err == nil
		}
	}
}

// differsFromApproved reports whether a step's current plan has effects that its approved plan did not have.
func (d *drafter) differsFromApproved(run *provisionrv1.WorkflowRun, gate *provisionrv1.Gate, approved, current *provisionrv1.StepPlan) bool {
	changed := func(pool string) (byRun, byOthers bool) {
		return changedSince(d.snapshot, run, pool, gate.GetAsked().AsTime())
	}
	switch step := run.GetSpec().GetSteps()[current.GetStep()]; {
	case step.GetWorkflow() != nil:
		// The called run checks its own apply, scale and workflow steps when they begin.
		approvedMachines := machinesOf(approved)
		parametersWereKnown := slices.ContainsFunc(approved.GetActions(), func(a *provisionrv1.PlannedAction) bool {
			return a.GetKind() == "workflow" && !anyText(a, hasPlaceholder)
		})
		for name := range machinesOf(current) {
			if approvedMachines[name] {
				continue
			}
			// A machine that approvers did not see is acceptable only if it results from a step's output or from the run's own change
			// to the pool.
			if byRun, byOthers := changed(d.snapshot.MachineNamed(name).GetSpec().GetPool()); byOthers || (parametersWereKnown && !byRun) {
				return true
			}
		}
		return current.GetFingerprint() != approved.GetFingerprint()
	case len(current.GetChanges()) > 0 && len(runplan.Edits(current.GetChanges())) == 0:
		return false // It is done already, perhaps by the previous leader.
	case approved.GetFingerprint() != "":
		return current.GetFingerprint() != approved.GetFingerprint()
	}
	// The exact effects were unknown at approval, so require only that nobody else has changed the step's pools.
	for name := range d.seen {
		if _, byOthers := changed(name.Name); name.Kind == "Pool" && byOthers {
			return true
		}
	}
	return false
}

// machinesOf returns the set of machines that the workflow called by a step works on.
func machinesOf(step *provisionrv1.StepPlan) map[string]bool {
	names := map[string]bool{}
	for _, s := range runplan.All(step.GetSteps()) {
		for _, wave := range s.GetWaves() {
			for _, name := range wave.GetMachines() {
				names[name] = true
			}
		}
	}
	return names
}

// changedSince reports whether a pool was changed after since by this run, and whether by anyone else. It ignores the servers'
// automatic changes.
func changedSince(s *state.Snapshot, run *provisionrv1.WorkflowRun, pool string, since time.Time) (byRun, byOthers bool) {
	for r := range s.Revisions(pool) {
		automatic := r.GetCaller().GetKind() == "" || r.GetCaller().GetKind() == "server"
		if at := r.GetAt().AsTime(); at.After(since) && !automatic {
			own := actedAt(s, run, r.GetCaller(), at)
			byRun, byOthers = byRun || own, byOthers || !own
		}
	}
	return byRun, byOthers
}

// actedAt reports whether a change made by who at the given time can be attributed to run or one of its parents: who must be the user
// who started the run, and the time must fall within a finished step that changes objects.
func actedAt(s *state.Snapshot, run *provisionrv1.WorkflowRun, who *provisionrv1.Caller, at time.Time) bool {
	if who.GetKind() != run.GetStarter().GetKind() || who.GetName() != run.GetStarter().GetName() {
		return false
	}
	for r := range runAndAncestors(s, run.GetMetadata().GetName()) {
		for _, step := range r.GetSteps() {
			during := step.GetEnded() != nil && !at.Before(step.GetStarted().AsTime()) && !at.After(step.GetEnded().AsTime())
			if during && changesObjects(r.GetSpec().GetSteps()[step.GetStep()]) {
				return true
			}
		}
	}
	return false
}
