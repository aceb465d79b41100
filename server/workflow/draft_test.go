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

const ask = `{name: ask, approve: {}}`

// gate waits until flow-1 asks for approval at a step.
func (w *world) gate(step string) *provisionrv1.Gate {
	w.t.Helper()
	w.Until("step "+step+" asks", func(*state.Snapshot) bool {
		current := state.CurrentStep(w.run())
		return current.GetName() == step && current.GetState() == runstate.Waiting && len(current.GetGate().GetAnswers()) == 0
	})
	return state.CurrentStep(w.run()).GetGate()
}

// texts returns all that a plan shows.
func texts(plan []*provisionrv1.StepPlan) string {
	var lines []string
	for _, s := range runplan.All(plan) {
		lines = append(lines, s.GetNotes()...)
		for _, a := range slices.Concat(s.GetActions(), s.GetUndo()) {
			lines = append(append(lines, a.GetText()), a.GetEnvironment()...)
		}
	}
	return strings.Join(lines, "\n")
}

func (w *world) resize(size uint32) {
	w.must(w.DoAs(admin("eve"), &raftlogv1.Command{Kind: &raftlogv1.Command_ScalePool{ScalePool: &raftlogv1.ScalePool{Name: "web", Size: size}}}))
}

// Safeguard: A run does what the plan showed to its approver.
func TestWhatIsPlannedRuns(t *testing.T) {
	inWorld(t, 3, func(w *world) {
		w.launch(ask, onWeb(`waves: ["1"], steps: [{run: ["stop-{{ .Machine.Name }}"]}, {run: ["mark-{{ .Run }}"]}]`))
		step := w.gate("ask").GetPlan()[1]
		var planned []string
		for _, wave := range step.GetWaves() {
			for _, a := range step.GetActions() {
				if name := wave.GetMachines()[0]; len(a.GetMachines()) == 0 || slices.Contains(a.GetMachines(), name) {
					planned = append(planned, name+" "+a.GetText())
				}
			}
		}
		w.must(w.approve("bob"))
		w.reaches(runstate.Succeeded, "")
		w.ran(planned...)
	})
}

func TestPlanShowsScriptsUndoAndCalledWorkflows(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.addSecret()
		w.install("inner", `parameters: [{name: v}], steps: [`+onWeb(`steps: [{script: "deploy $PARAM_v", secrets: {KEY: token}}]`)+`]`)
		w.launch(onWeb(`steps: [{run: [stop]}], undo: [{run: [start-again]}]`), ask, `{name: call, workflow: {name: inner, parameters: {v: "7"}}}`)
		for _, want := range []string{"deploy $PARAM_v", "PARAM_v=7", "KEY=[secret token]", "start-again"} {
			w.contains(texts(w.gate("ask").GetPlan()), want)
		}
	})
}

func TestUnknownOutputIsNeverShownAsKnown(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(ask, onWeb(`steps: [{run: [build]}]`), `{name: use, machines: {pool: web, steps: [
			{run: [install, '{{ output "work.image" }}']}, {script: "echo $OUTPUT_work"}, {run: ['{{ if eq (output "work") "x" }}rm{{ else }}ls{{ end }}']}]}}`)
		for _, want := range []string{"install '<output of work.image>'", "OUTPUT_work=<output of work>", "}}rm{{ else }}ls{{"} {
			w.contains(texts(w.gate("ask").GetPlan()), want)
		}
	})
}

// Safeguard: A request for approval reveals no command's output to viewers.
func TestOnlyThePlanHoldsOutput(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch(`{name: a, tell: '{{ "confi" }}dential'}`, `{name: ask, approve: {message: 'Use {{ output "a" }}?'}}`,
			onWeb(`steps: [{run: [use, '{{ output "a" }}']}]`))
		gate := w.gate("ask")
		w.contains(texts(gate.GetPlan()), "Use confidential?")
		shown := strings.Join(ShownWithOutput(w.Read(), w.run(), w.run().GetSteps()[1]), "\n")
		w.contains(shown, "Use confidential?\nthen work: use confidential, on web-1 at once\n"+gate.GetShown()[2])
		public := fmt.Sprint(gate.GetShown(), w.run().GetReason(), w.events("WorkflowWaiting"), strings.TrimPrefix(w.notified(), "confidential"))
		if strings.Contains(public, "confidential") {
			t.Errorf("everybody can read %s", public)
		}
	})
}

func TestEditedWorkflowVoidsAnswers(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.install("inner", `steps: [`+onWeb(`steps: [{script: old}]`)+`]`)
		w.launch(ask, `{name: call, workflow: {name: inner}}`)
		w.gate("ask")
		w.outage()
		w.must(w.approve("bob"))
		w.install("inner", `steps: [`+onWeb(`steps: [{script: new}]`)+`]`)
		w.lead()
		w.contains(texts(w.gate("ask").GetPlan()), "new")
		w.contains(fmt.Sprint(w.events("WorkflowQuestionChanged")), "in step call")
		w.ran()
	})
}

// Safeguard: A step that would differ from the approved plan asks again.
func TestStepAsksAgainIfItChangedAfterTheApproval(t *testing.T) {
	for name, test := range map[string]struct {
		step   string
		meddle func(*world)
	}{
		"scale":    {`scale: {pool: web, size: "1"}`, func(w *world) { w.resize(3) }},
		"workflow": {`workflow: {name: inner}`, func(w *world) { w.install("inner", `steps: [{name: a, tell: other}]`) }},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				w.install("inner", `steps: [{name: a, tell: hello}]`)
				w.launch(`{name: ask, approve: {notStarter: true}}`, `{name: rest, wait: {for: 1m}}`, `{name: act, `+test.step+`}`)
				w.gate("ask")
				w.must(w.approve("bob"))
				time.Sleep(10 * time.Second)
				test.meddle(w)
				w.contains(w.gate("act").GetShown()[0], "has changed since it was approved")
				w.refused(w.approve("ann"), "other than the starter")
				w.must(w.approve("bob"))
				w.reaches(runstate.Succeeded, "")
			})
		})
	}
}

func TestCalledWorkflowAsksAgainForMachinesThatWereNotShown(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.install("wipe", `steps: [{name: a, machines: {names: [web-2], labels: {tier: test}, steps: [{run: [wipe]}]}}]`)
		w.launch(`{name: ask, approve: {}}`, `{name: rest, wait: {for: 1m}}`, `{name: act, workflow: {name: wipe}}`)
		w.gate("ask")
		w.must(w.approve("bob"))
		time.Sleep(10 * time.Second)
		pool := w.Read().Pool("web")
		labelled := &provisionrv1.Pool{Metadata: &provisionrv1.Metadata{Name: "web", Labels: map[string]string{"tier": "test"}}, Spec: pool.GetSpec()}
		objects := []*provisionrv1.Object{{Kind: &provisionrv1.Object_Pool{Pool: labelled}}}
		w.must(w.DoAs(admin("eve"), &raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: objects}}}))
		w.gate("act")
		w.ran()
	})
}

func TestStepWithUnknownValuesAsksAgainOnlyAfterOthersChanges(t *testing.T) {
	for _, meddle := range []bool{false, true} {
		inWorld(t, 1, func(w *world) {
			w.launch(ask, `{name: size, tell: "2"}`, `{name: grow, scale: {pool: web, size: '{{ output "size" }}'}}`,
				`{name: rest, wait: {for: 1m}}`, `{name: shrink, scale: {pool: web, size: "1"}}`)
			w.gate("ask")
			w.must(w.approve("bob"))
			w.Until("the run rests", func(*state.Snapshot) bool { return state.CurrentStep(w.run()).GetName() == "rest" })
			if meddle {
				w.resize(3)
				w.gate("shrink")
				w.must(w.approve("bob"))
			}
			w.reaches(runstate.Succeeded, "")
		})
	}
}

func TestOwnStepsDoNotAskAgain(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.install("inner", `steps: [{name: grow, scale: {pool: web, size: "3"}}, `+onWeb(`steps: [{run: [x]}]`)+`]`)
		w.launch(ask, `{name: grow, scale: {pool: web, size: "2"}}`, `{name: call, workflow: {name: inner}}`, `{name: back, scale: {pool: web, size: "1"}}`)
		w.gate("ask")
		w.must(w.approve("bob"))
		w.reaches(runstate.Succeeded, "")
	})
}

func TestAnswersFromBeforeTheUpgradeCount(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.launch(`{name: ask, approve: {minimum: 2}}`)
		old := state.ShallowCopy(w.gate("ask"))
		w.outage()
		step := state.ShallowCopy(state.CurrentStep(w.run()))
		step.Gate, old.Plan, old.Shown = old, nil, []string{"Continue?"}
		advance := &raftlogv1.AdvanceRun{Run: "flow-1", Revision: w.run().GetRevision(), Step: step}
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: advance}}))
		w.must(w.approve("bob"))
		w.lead()
		time.Sleep(time.Minute)
		w.must(w.approve("eve"))
		w.reaches(runstate.Succeeded, "")
	})
}

func TestPlanThatCannotBeShownWholeIsRefused(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.install("inner", `steps: [`+onWeb(`steps: [{script: `+strings.Repeat("x", 60000)+`}]`)+`]`)
		steps := []string{ask}
		for i := range 20 {
			steps = append(steps, fmt.Sprintf(`{name: call-%d, workflow: {name: inner}}`, i))
		}
		w.install("flow", "steps: ["+strings.Join(steps, ", ")+"]")
		w.refused(w.start("flow", nil), "exceeds 1 MiB")
	})
}
