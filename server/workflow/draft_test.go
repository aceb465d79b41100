package workflow

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runplan"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// approvalStep makes a run wait for one user's approval. The request contains the run's plan: a preview of its remaining steps.
const approvalStep = `{name: ask, approve: {}}`

// waitForApprovalRequest waits until the run requests approval at the named step, and returns the request.
func (w *testEnv) waitForApprovalRequest(step string) *provisionrv1.Gate {
	w.t.Helper()
	w.Until("step "+step+" asks", func(*state.Snapshot) bool {
		current := state.CurrentStep(w.run())
		return current.GetName() == step && current.GetState() == runstate.Waiting && len(current.GetGate().GetAnswers()) == 0
	})
	return state.CurrentStep(w.run()).GetGate()
}

// planText returns the notes, commands and environment variables of a plan as one string.
func planText(plan []*provisionrv1.StepPlan) string {
	var lines []string
	for _, s := range runplan.All(plan) {
		lines = append(lines, s.GetNotes()...)
		for _, a := range slices.Concat(s.GetActions(), s.GetUndo()) {
			lines = append(append(lines, a.GetText()), a.GetEnvironment()...)
		}
	}
	return strings.Join(lines, "\n")
}

func (w *testEnv) resize(size uint32) {
	w.must(w.DoAs(admin("eve"), &raftlogv1.Command{Kind: &raftlogv1.Command_ScalePool{ScalePool: &raftlogv1.ScalePool{Name: "web", Size: size}}}))
}

// Safeguard: A run does what the plan showed to its approver.
func TestWhatIsPlannedRuns(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.startWorkflowWithSteps(approvalStep, stepOnWeb(`waves: ["1"], steps: [{run: ["stop-{{ .Machine.Name }}"]}, {run: ["mark-{{ .Run }}"]}]`))
		step := w.waitForApprovalRequest("ask").GetPlan()[1]
		// List the commands that the plan promises, as "MACHINE COMMAND". An action without machines applies to all of them.
		var planned []string
		for _, wave := range step.GetWaves() {
			for _, a := range step.GetActions() {
				if name := wave.GetMachines()[0]; len(a.GetMachines()) == 0 || slices.Contains(a.GetMachines(), name) {
					planned = append(planned, name+" "+a.GetText())
				}
			}
		}
		w.must(w.approve("bob"))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands(planned...)
	})
}

func TestPlanShowsScriptsUndoAndCalledWorkflows(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.addSecret()
		w.installWorkflow("inner", `parameters: [{name: v}], steps: [`+stepOnWeb(`steps: [{script: "deploy $PARAM_v", secrets: {KEY: token}}]`)+`]`)
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [stop]}], undo: [{run: [start-again]}]`), approvalStep,
			`{name: call, workflow: {name: inner, parameters: {v: "7"}}}`)
		for _, want := range []string{"deploy $PARAM_v", "PARAM_v=7", "KEY=[secret token]", "start-again"} {
			w.wantContains(planText(w.waitForApprovalRequest("ask").GetPlan()), want)
		}
	})
}

// The step "work" has not run at the time of the approval, so its output appears as a placeholder. A template that branches on that
// output is shown unrendered, because either branch may run.
func TestUnknownOutputIsNeverShownAsKnown(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(approvalStep, stepOnWeb(`steps: [{run: [build]}]`), `{name: use, machines: {pool: web, steps: [
			{run: [install, '{{ output "work.image" }}']}, {script: "echo $OUTPUT_work"}, {run: ['{{ if eq (output "work") "x" }}rm{{ else }}ls{{ end }}']}]}}`)
		for _, want := range []string{"install '<output of work.image>'", "OUTPUT_work=<output of work>", "}}rm{{ else }}ls{{"} {
			w.wantContains(planText(w.waitForApprovalRequest("ask").GetPlan()), want)
		}
	})
}

// Safeguard: A request for approval reveals no command's output to viewers.
func TestOnlyThePlanHoldsOutput(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		// The template splits the word, so that it appears in the step's output but not in the workflow's definition.
		w.startWorkflowWithSteps(`{name: a, tell: '{{ "confi" }}dential'}`, `{name: ask, approve: {message: 'Use {{ output "a" }}?'}}`,
			stepOnWeb(`steps: [{run: [use, '{{ output "a" }}']}]`))
		gate := w.waitForApprovalRequest("ask")
		w.wantContains(planText(gate.GetPlan()), "Use confidential?")
		public := fmt.Sprint(gate.GetShown(), w.run().GetReason(), w.events("WorkflowWaiting"), strings.TrimPrefix(w.notifications(), "confidential"))
		if strings.Contains(public, "confidential") {
			t.Errorf("the public texts contain the output, want it omitted: %s", public)
		}
	})
}

// The called workflow is edited after bob's approval, but before a leader acts on it. The run must ask again, showing the new script.
func TestEditedWorkflowVoidsAnswers(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installWorkflow("inner", `steps: [`+stepOnWeb(`steps: [{script: old}]`)+`]`)
		w.startWorkflowWithSteps(approvalStep, `{name: call, workflow: {name: inner}}`)
		w.waitForApprovalRequest("ask")
		w.stopLeader()
		w.must(w.approve("bob"))
		w.installWorkflow("inner", `steps: [`+stepOnWeb(`steps: [{script: new}]`)+`]`)
		w.startLeader()
		w.wantContains(planText(w.waitForApprovalRequest("ask").GetPlan()), "new")
		w.wantContains(fmt.Sprint(w.events("WorkflowQuestionChanged")), "in step call")
		w.wantCommands() // No command has run.
	})
}

// Safeguard: A step that would differ from the approved plan asks again.
func TestStepAsksAgainIfItChangedAfterTheApproval(t *testing.T) {
	for name, test := range map[string]struct {
		step                string
		changeAfterApproval func(*testEnv)
	}{
		"scale":    {`scale: {pool: web, size: "1"}`, func(w *testEnv) { w.resize(3) }},
		"workflow": {`workflow: {name: inner}`, func(w *testEnv) { w.installWorkflow("inner", `steps: [{name: a, tell: other}]`) }},
	} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 2, func(w *testEnv) {
				w.installWorkflow("inner", `steps: [{name: a, tell: hello}]`)
				w.startWorkflowWithSteps(`{name: ask, approve: {notStarter: true}}`, `{name: rest, wait: {for: 1m}}`, `{name: act, `+test.step+`}`)
				w.waitForApprovalRequest("ask")
				w.must(w.approve("bob"))
				time.Sleep(10 * time.Second)
				test.changeAfterApproval(w)
				w.wantContains(w.waitForApprovalRequest("act").GetShown()[0], "has changed since it was approved")
				w.wantError(w.approve("ann"), "other than the starter")
				w.must(w.approve("bob"))
				w.waitForRun(runstate.Succeeded, "")
			})
		})
	}
}

func TestCalledWorkflowAsksAgainForMachinesThatWereNotShown(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.installWorkflow("wipe", `steps: [{name: a, machines: {names: [web-2], labels: {tier: test}, steps: [{run: [wipe]}]}}]`)
		w.startWorkflowWithSteps(`{name: ask, approve: {}}`, `{name: rest, wait: {for: 1m}}`, `{name: act, workflow: {name: wipe}}`)
		w.waitForApprovalRequest("ask")
		w.must(w.approve("bob"))
		time.Sleep(10 * time.Second)
		// After the approval, label the pool so that the called workflow also selects web-1.
		pool := w.Read().Pool("web")
		labelled := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web", Labels: map[string]string{"tier": "test"}}, Spec: pool.GetSpec()}
		objects := []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: labelled}}}
		w.must(w.DoAs(admin("eve"), &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: objects}}}))
		w.waitForApprovalRequest("act")
		w.wantCommands() // No command has run.
	})
}

// The pool's size comes from a step's output, so the approved plan could not show the exact changes. The approval remains valid unless
// another user changes the pool.
func TestStepWithUnknownValuesAsksAgainOnlyAfterOthersChanges(t *testing.T) {
	for _, otherUserResizes := range []bool{false, true} {
		withWebPoolOfSize(t, 1, func(w *testEnv) {
			w.startWorkflowWithSteps(approvalStep, `{name: size, tell: "2"}`, `{name: grow, scale: {pool: web, size: '{{ output "size" }}'}}`,
				`{name: rest, wait: {for: 1m}}`, `{name: shrink, scale: {pool: web, size: "1"}}`)
			w.waitForApprovalRequest("ask")
			w.must(w.approve("bob"))
			w.Until("the run rests", func(*state.Snapshot) bool { return state.CurrentStep(w.run()).GetName() == "rest" })
			if otherUserResizes {
				w.resize(3)
				w.waitForApprovalRequest("shrink")
				w.must(w.approve("bob"))
			}
			w.waitForRun(runstate.Succeeded, "")
		})
	}
}

// The run resizes the pool three times. The approved plan included these changes, so one approval is enough.
func TestOwnStepsDoNotAskAgain(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installWorkflow("inner", `steps: [{name: grow, scale: {pool: web, size: "3"}}, `+stepOnWeb(`steps: [{run: [x]}]`)+`]`)
		w.startWorkflowWithSteps(approvalStep, `{name: grow, scale: {pool: web, size: "2"}}`, `{name: call, workflow: {name: inner}}`,
			`{name: back, scale: {pool: web, size: "1"}}`)
		w.waitForApprovalRequest("ask")
		w.must(w.approve("bob"))
		w.waitForRun(runstate.Succeeded, "")
	})
}

func TestAnswersFromBeforeTheUpgradeCount(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: ask, approve: {minimum: 2}}`)
		old := state.ShallowCopy(w.waitForApprovalRequest("ask"))
		w.stopLeader()
		// Rewrite the request as an older release stored it: without a plan.
		step := state.ShallowCopy(state.CurrentStep(w.run()))
		step.Gate, old.Plan, old.Shown = old, nil, []string{"Continue?"}
		advance := &raftlogv1.AdvanceRun{Run: "flow-1", Revision: w.run().GetRevision(), Step: step}
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: advance}}))
		w.must(w.approve("bob"))
		w.startLeader()
		time.Sleep(time.Minute)
		w.must(w.approve("eve"))
		w.waitForRun(runstate.Succeeded, "")
	})
}

// Twenty calls of a 60 KB script exceed the size limit of a plan. Approvers must see everything, so the run does not start.
func TestPlanThatCannotBeShownWholeIsRefused(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installWorkflow("inner", `steps: [`+stepOnWeb(`steps: [{script: `+strings.Repeat("x", 60000)+`}]`)+`]`)
		steps := []string{approvalStep}
		for i := range 20 {
			steps = append(steps, fmt.Sprintf(`{name: call-%d, workflow: {name: inner}}`, i))
		}
		w.installWorkflow("flow", "steps: ["+strings.Join(steps, ", ")+"]")
		w.wantError(w.startWorkflow("flow", nil), "exceeds 1 MiB")
	})
}
