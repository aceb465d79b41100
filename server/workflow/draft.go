package workflow

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runplan"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// maxPlan bounds a plan, in bytes, so that it fits a log entry. A plan is never cut: a run with a larger one is refused.
const maxPlan = 1 << 20

// drafter writes down what the steps of a run will do. It renders them with the planner's own functions, on an imagined run.
type drafter struct {
	snapshot *state.Snapshot
	// preview is nil if apply and scale steps are not to be planned.
	preview func(Proposal) (*Preview, error)
	// applied holds the objects as the steps drafted so far leave them.
	applied []*provisionrv1.Object
	// unsure means that one of those steps changes objects in a way that is not known yet.
	unsure bool
	// seen holds the objects that those steps depend on.
	seen Versions
	size int
	// err is why the plan is not whole.
	err error
}

// newDrafter returns a drafter whose previews are made in the name of a run. For thorough, see [Proposal].
func newDrafter(ctx context.Context, s *state.Snapshot, previewer Previewer, run *provisionrv1.WorkflowRun, thorough bool) *drafter {
	return &drafter{snapshot: s, seen: Versions{}, preview: func(p Proposal) (*Preview, error) {
		p.Thorough = thorough
		return previewer.Preview(ctx, callerOf(run), p)
	}}
}

// Plan returns exactly what a run has left to do: its current step, the later ones, and the undo steps of the earlier ones.
func Plan(ctx context.Context, s *state.Snapshot, previewer Previewer, run *provisionrv1.WorkflowRun) ([]*provisionrv1.StepPlan, error) {
	return newDrafter(ctx, s, previewer, run, true).rest(run)
}

// checkPlanSize refuses a run whose approvers could not be shown all that it does.
func checkPlanSize(s *state.Snapshot, run *provisionrv1.WorkflowRun) error {
	asks := func(step *provisionrv1.WorkflowStep) bool { return approvalOf(step) != nil }
	if s.FeatureLevel() < state.LevelPlans || !slices.ContainsFunc(run.GetSpec().GetSteps(), asks) {
		return nil
	}
	_, err := (&drafter{snapshot: s, seen: Versions{}}).rest(run)
	return err
}

func (d *drafter) rest(run *provisionrv1.WorkflowRun) (plan []*provisionrv1.StepPlan, err error) {
	current := int(state.CurrentStep(run).GetStep())
	for i := current; i < len(run.GetSpec().GetSteps()); i++ {
		plan = append(plan, d.step(run, i, 1))
	}
	for _, done := range slices.Backward(run.GetSteps()[:current]) {
		if s := d.begin(run, int(done.GetStep()), 1); s.undoOnly(done) {
			plan = append(plan, s.finish())
		}
	}
	return plan, d.err
}

// stepDraft is the plan of one step while it is being written.
type stepDraft struct {
	*drafter
	*planner
	out *provisionrv1.StepPlan
	// real is the step as it has begun, or nil.
	real *provisionrv1.StepRun
	// depth is 1 in the run itself, and one more in each workflow that it calls.
	depth int
}

func (d *drafter) begin(run *provisionrv1.WorkflowRun, index, depth int) *stepDraft {
	current := state.CurrentStep(run)
	p := &planner{view: view{snapshot: d.snapshot}, run: imagine(run, int(current.GetStep()))}
	p.step = &provisionrv1.StepRun{Step: uint32(index), Name: run.GetSpec().GetSteps()[index].GetName()}
	s := &stepDraft{drafter: d, planner: p, depth: depth}
	s.out = &provisionrv1.StepPlan{Step: uint32(index), Name: p.step.GetName(), Summary: p.describe(uint32(index))}
	if int(current.GetStep()) == index {
		s.real = current
	}
	return s
}

// step returns the plan of the current step of a run, or of a later one.
func (d *drafter) step(run *provisionrv1.WorkflowRun, index, depth int) *provisionrv1.StepPlan {
	s := d.begin(run, index, depth)
	if !s.enabled() {
		return s.finish()
	}
	switch step := s.spec(); {
	case step.GetMachines() != nil:
		s.machines()
	case step.GetApprove() != nil:
		s.out.Actions = s.approval(step.GetApprove())
	case step.GetWait().GetFor() != nil:
		s.out.Actions = []*provisionrv1.PlannedAction{{Kind: "wait", Text: "for " + spec.FormatDuration(durationOf(step.GetWait()))}}
	default:
		s.operation()
	}
	if onFailure := s.spec().GetOnFailure(); onFailure == "continue" || onFailure == "pause" {
		s.note("if it fails, the run will %s", onFailure)
	}
	return s.finish()
}

func (s *stepDraft) note(format string, args ...any) {
	if note := fmt.Sprintf(format, args...); !slices.Contains(s.out.Notes, note) {
		s.out.Notes = append(s.out.Notes, note)
	}
}

// finish adds the notes that follow from the step's texts, and counts its size.
func (s *stepDraft) finish() *provisionrv1.StepPlan {
	texts := &provisionrv1.StepPlan{Actions: s.out.Actions, Undo: s.out.Undo}
	if anyText(texts, hasPlaceholder) {
		s.note("values in <angle brackets> are not known yet; they are filled in without asking again")
	}
	if anyText(texts, func(text string) bool { return runplan.Visible(text) != text }) {
		s.note(`it contains hidden characters, which are shown as escapes such as \r or \u202e`)
	}
	own := state.ShallowCopy(s.out)
	own.Steps = nil // They have been counted.
	if s.size += proto.Size(own); s.size > maxPlan && s.err == nil {
		s.err = errs.New(errs.Exhausted, "cannot show what workflow %s would do: its plan exceeds %d MiB", s.run.GetWorkflow(), maxPlan>>20).
			WithHint("split the workflow, or install its long scripts as files of the pool")
	}
	return s.out
}

// enabled notes the step's condition, and reports false if it is known to be false.
func (s *stepDraft) enabled() bool {
	condition := s.spec().GetIf()
	if condition == "" {
		return true
	}
	if s.computesUnknown(condition) || hasPlaceholder(s.renderer(nil).text(condition)) {
		s.note("it runs only if this is true, which is not known yet: %s", condition)
		s.unsure = s.unsure || changesObjects(s.spec())
		return true
	}
	enabled, err := s.condition()
	switch {
	case err != nil:
		s.note("it will fail: %v", err)
	case enabled:
		s.note("its condition is true: %s", condition)
	default:
		s.note("it is skipped, because its condition is false: %s", condition)
	}
	return enabled && err == nil
}

// asWritten shows a definition in place of what it renders as.
func (s *stepDraft) asWritten(kind string, definition proto.Message) *provisionrv1.PlannedAction {
	text, err := spec.Marshal(definition)
	if err != nil {
		s.err = err
	}
	return &provisionrv1.PlannedAction{Kind: kind, Text: string(text), Settings: "as written, with its templates not rendered"}
}

// rendered reports whether a definition's rendering is what will run, and otherwise notes why not.
func (s *stepDraft) rendered(definition proto.Message, err error) bool {
	switch {
	case anyText(definition, s.computesUnknown):
		s.note("a template computes with the output of a step that has not run")
	case err != nil:
		s.note("it cannot be rendered yet, and fails if that remains so: %v", err)
	default:
		return true
	}
	return false
}

func (s *stepDraft) approval(a *provisionrv1.Approval) []*provisionrv1.PlannedAction {
	who := fmt.Sprintf("needs %d with the role %s", state.Quorum(a), state.RoleName(state.RoleOf(a.GetRole())))
	if len(a.GetUsers()) > 0 {
		who += ", out of " + strings.Join(a.GetUsers(), ", ")
	}
	if a.GetNotStarter() {
		who += ", not the starter"
	}
	return []*provisionrv1.PlannedAction{{Kind: "approve", Text: s.message(a), Settings: who}}
}

// operation drafts a step that consists of one operation.
func (s *stepDraft) operation() {
	step := state.ShallowCopy(s.spec())
	step.If = ""
	a, err := s.stepAction()
	if !s.rendered(step, err) {
		s.out.Actions = append(s.out.Actions, s.asWritten("step", step))
		if changesObjects(step) {
			s.out.User, s.unsure = s.actingUser(), true
		}
		if step.GetWorkflow() != nil {
			s.child(step.GetWorkflow().GetName(), nil, false)
		}
		return
	}
	planned := s.plannedAction(a)
	planned.Settings = strings.TrimSuffix("time limit "+spec.FormatDuration(timeoutOf(step))+"; "+planned.Settings, "; ")
	s.out.Actions = append(s.out.Actions, planned)
	known := !anyText(planned, hasPlaceholder)
	switch a := a.(type) {
	case applyManifest:
		s.apply(string(a), known)
	case scalePool:
		s.scale(a, known)
	case childRun:
		s.child(a.workflow, a.parameters, known)
	}
}

// plannedAction puts an action into words.
func (s *stepDraft) plannedAction(a action) *provisionrv1.PlannedAction {
	switch a := a.(type) {
	case notify:
		return &provisionrv1.PlannedAction{Kind: "tell", Text: string(a)}
	case httpCall:
		lines := append([]string{a.method + " " + a.url}, pairs(a.headers, ": ")...)
		if a.secret != "" {
			lines = append(lines, "Authorization: Bearer "+secretName(a.secret))
		}
		return &provisionrv1.PlannedAction{Kind: "call", Text: strings.TrimSuffix(strings.Join(lines, "\n")+"\n\n"+a.body, "\n\n")}
	case scalePool:
		return &provisionrv1.PlannedAction{Kind: "scale", Text: fmt.Sprintf("pool %s to %d", a.pool, a.size)}
	case applyManifest:
		return &provisionrv1.PlannedAction{Kind: "apply", Text: string(a)}
	case childRun:
		return &provisionrv1.PlannedAction{Kind: "workflow", Text: a.workflow, Environment: pairs(a.parameters, "=")}
	case drillMachine:
		return &provisionrv1.PlannedAction{Kind: "drill", Text: "a temporary machine for " + string(a)}
	case rundeckJob:
		return &provisionrv1.PlannedAction{
			Kind: "rundeck", Text: "job " + a.job + " at " + a.url, Environment: pairs(a.options, "="), Settings: "token " + secretName(a.secret),
		}
	case awaitReady:
		text := "until " + a.target.String() + " is ready"
		if a.soak > 0 {
			text += ", and stays so for " + spec.FormatDuration(a.soak)
		}
		return &provisionrv1.PlannedAction{Kind: "wait", Text: text}
	case awaitCheck:
		s.out.User = commandUser
		return &provisionrv1.PlannedAction{Kind: "wait", Text: "until this check passes on " + a.target.String() + ":\n" + s.asWritten("", a.check).Text}
	}
	s.err = errs.New(errs.Internal, "cannot show what step %s would do", s.out.Name)
	return &provisionrv1.PlannedAction{}
}

func (t target) String() string {
	if t.pool == "" {
		return "the machine"
	}
	return "pool " + t.pool
}

func secretName(name string) string { return "[secret " + name + "]" }

// pairs returns the entries of a map in the order of their names.
func pairs(values map[string]string, separator string) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(values)) {
		lines = append(lines, name+separator+values[name])
	}
	return lines
}

// remaining returns the machines that the current step has yet to work on, and how many have filled its earlier waves.
func remaining(step *provisionrv1.StepRun) (names []string, finished int) {
	return namesOf(inState(step, runstate.Pending)), len(inState(step, runstate.Succeeded, runstate.Failed))
}
