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
	// While a run waits, its plan is compared after a pool or workflow has changed, but at most every redraftAtMost, and at least every
	// redraftAtLeast. Each answer makes it compared at once, so these only decide how soon approvers see a change.
	redraftAtMost  = 5 * time.Second
	redraftAtLeast = 5 * time.Minute
	// maxWrites bounds the attempts to write objects that keep changing between their check and the write.
	maxWrites = 8
)

// review is a plan for which a run needs approval.
type review struct {
	plan []*provisionrv1.StepPlan
	// again is set if the plan's first step differs from what these approvers agreed to.
	again *provisionrv1.Approval
}

// watchPlan reports the plan of a run that is at a gate, and reports it again whenever it changes.
type watchPlan struct{}

func (watchPlan) execute(ctx context.Context, x *executor) outcome {
	gate := state.CurrentStep(x.run).GetGate()
	plan, asked := gate.GetPlan(), runplan.Shown(gate) != ""
	for ctx.Err() == nil {
		changed := x.Store.Watch(state.TablePools, state.TableWorkflows)
		err := persist(ctx, func() error {
			if asked {
				quick, err := newDrafter(ctx, x.Store.Read(), x.Actor, x.run, false).rest(x.run)
				if err != nil || runplan.Fingerprint(quick...) == runplan.Fingerprint(plan...) {
					return err
				}
			}
			whole, err := Plan(ctx, x.Store.Read(), x.Actor, x.run)
			if err == nil {
				plan, asked = whole, true
			}
			return err
		})
		if err != nil {
			return outcomeOf(err)
		}
		x.report(ctx, outcome{review: &review{plan: plan}})
		times.Sleep(ctx, redraftAtMost)
		select {
		case <-changed:
		case <-time.After(redraftAtLeast):
		case <-ctx.Done():
		}
	}
	return outcome{}
}

// approvedPlan returns the newest gate that approved the current step of a run, and the step as it was approved. A run that another
// one started is bound by that run's approval. Both are nil if no plan was approved.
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

// writeAsApproved makes the write of an apply, scale or workflow step, unless it would do something else than was approved. The write
// must fail with kind Conflict or Stale if an object no longer has the version that was checked. If ok is false, out ends the operation.
func (x *executor) writeAsApproved(ctx context.Context, write func(requestID string, seen Versions) error) (out outcome, ok bool) {
	gate, approved := approvedPlan(x.Store.Read(), x.run)
	if approved == nil {
		err := persist(ctx, func() error { return write(x.key, nil) })
		return outcomeOf(err), err == nil
	}
	for attempt := 1; ; attempt++ {
		var again []*provisionrv1.StepPlan
		err := persist(ctx, func() (err error) {
			d := newDrafter(ctx, x.Store.Read(), x.Actor, x.run, false)
			now := d.step(x.run, int(approved.GetStep()), 1)
			switch {
			case d.err != nil:
				return d.err
			case d.departs(x.run, gate, approved, now):
				again, err = Plan(ctx, d.snapshot, x.Actor, x.run)
				return err
			}
			// The log remembers a refusal by its id. A new leader tries the same ids, and so finds the write if it was made.
			return write(fmt.Sprint(x.key, ".", gate.GetAsked().AsTime().UnixNano(), ".", attempt), d.seen)
		})
		if err == nil && again != nil {
			return outcome{review: &review{plan: again, again: gate.GetApproval()}}, false
		}
		if raced := errs.Is(err, errs.Conflict) || errs.Is(err, errs.Stale); !raced || attempt == maxWrites {
			return outcomeOf(err), err == nil
		}
	}
}

// departs reports whether the step that d has drafted would now do something that was not approved.
func (d *drafter) departs(run *provisionrv1.WorkflowRun, gate *provisionrv1.Gate, approved, now *provisionrv1.StepPlan) bool {
	changed := func(pool string) (byRun, byOthers bool) {
		return changedSince(d.snapshot, run, pool, gate.GetAsked().AsTime())
	}
	switch step := run.GetSpec().GetSteps()[now.GetStep()]; {
	case step.GetWorkflow() != nil:
		// The called run checks its own apply, scale and workflow steps when they begin.
		known := machinesOf(approved)
		foreseen := slices.ContainsFunc(approved.GetActions(), func(a *provisionrv1.PlannedAction) bool {
			return a.GetKind() == "workflow" && !anyText(a, hasPlaceholder)
		})
		for name := range machinesOf(now) {
			if known[name] {
				continue
			}
			// Only an output or the run's own change explains a machine that approvers did not see.
			if byRun, byOthers := changed(d.snapshot.MachineNamed(name).GetSpec().GetPool()); byOthers || foreseen && !byRun {
				return true
			}
		}
		return now.GetFingerprint() != approved.GetFingerprint()
	case len(now.GetChanges()) > 0 && len(runplan.Edits(now.GetChanges())) == 0:
		return false // It is done already, perhaps by the previous leader.
	case approved.GetFingerprint() != "":
		return now.GetFingerprint() != approved.GetFingerprint()
	}
	for name := range d.seen {
		if _, byOthers := changed(name.Name); name.Kind == "Pool" && byOthers {
			return true
		}
	}
	return false
}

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

// changedSince reports who made a pool's revisions after a time. Those of the servers themselves count for neither.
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

// actedAt reports whether a run, or one that called it, was changing objects in a caller's name at a time. The run's own current step
// does not count, because it has written nothing yet.
func actedAt(s *state.Snapshot, run *provisionrv1.WorkflowRun, who *provisionrv1.Caller, at time.Time) bool {
	if who.GetKind() != run.GetStarter().GetKind() || who.GetName() != run.GetStarter().GetName() {
		return false
	}
	for r := range lineage(s, run.GetMetadata().GetName()) {
		for _, step := range r.GetSteps() {
			during := step.GetEnded() != nil && !at.Before(step.GetStarted().AsTime()) && !at.After(step.GetEnded().AsTime())
			if during && changesObjects(r.GetSpec().GetSteps()[step.GetStep()]) {
				return true
			}
		}
	}
	return false
}
