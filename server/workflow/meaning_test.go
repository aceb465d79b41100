package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/manifest/meaning"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// installOldWorkflow stores the workflow flow with the mark of release 0.2.0, which no manifest can set.
func (w *testEnv) installOldWorkflow(fields string) {
	objects, err := spec.Parse("test.yaml", []byte("apiVersion: provisionr/v1\n"+manifest("flow", fields)))
	w.must(err)
	objects[0].GetWorkflow().Spec.WrittenFor = meaning.Old
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ApplyObjects{ApplyObjects: &raftlogv1.ApplyObjects{Objects: objects}}}))
}

// Safeguard: Neither a person nor a trigger starts a workflow whose meaning has changed since it was written.
func TestWorkflowWhoseMeaningChangedRefusesToRun(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installOldWorkflow(`triggers: [{schedule: "@hourly"}], steps: [{name: check, if: "no", tell: x}]`)
		w.wantError(w.startWorkflow("flow", nil), "until you review it and apply it again: it was written for 0.2.0: step check, if: ")
		time.Sleep(time.Hour)
		w.wantContains(w.Read().Workflow("flow").GetStatus().GetFailure().GetReason(), "step check, if: ")
		if w.run() != nil {
			t.Errorf("the schedule started %v, want no run", w.run())
		}
	})
}

// Safeguard: A run never executes a step under other rules than those with which it was started.
func TestRunPausesAtAStepWhoseMeaningChanged(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installOldWorkflow(`steps: [` + stepOnWeb(`steps: [{run: [stop]}], undo: [{run: [start]}]`) + `, {name: check, if: "no", tell: x}]`)
		// The previous release's server starts the run.
		run := &provisionrv1.WorkflowRun{Workflow: "flow", Starter: admin("ann")}
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_StartRun{StartRun: &raftlogv1.StartRun{Run: run, Generation: 1}}}))
		w.waitForRun(runstate.Paused, "cannot continue: step check, if: ")
		w.must(w.controlRun("resume"))
		w.waitForRun(runstate.Paused, "cannot continue: step check, if: ")
		w.must(w.controlRun("cancel"))
		w.waitForRun(runstate.Cancelled, "")
		w.wantCommands("web-1 stop", "web-1 start")
	})
}

func TestCancelGivesUpAStepWhoseMeaningChanged(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installOldWorkflow(`steps: [` + stepOnWeb(`steps: [{run: [stop]}], undo: [{script: "#!/bin/bash"}]`) + `]`)
		w.stopLeader()
		// The previous release's server starts the run and its step.
		run := &provisionrv1.WorkflowRun{Workflow: "flow", Starter: admin("ann")}
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_StartRun{StartRun: &raftlogv1.StartRun{Run: run, Generation: 1}}}))
		machine := &provisionrv1.MachineRun{Id: w.machineID("web-1"), Name: "web-1", State: runstate.Running, Started: w.run().GetStarted()}
		step := &provisionrv1.StepRun{Name: "work", State: runstate.Running, Attempt: 1, Machines: []*provisionrv1.MachineRun{machine}}
		w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_AdvanceRun{AdvanceRun: &raftlogv1.AdvanceRun{
			Run: "flow-1", Revision: 1, Step: step, Begins: true,
		}}}))
		w.startLeader()
		w.waitForRun(runstate.Paused, "cannot continue: step work, script: ")
		w.must(w.controlRun("cancel"))
		w.waitForRun(runstate.Cancelled, "the undo of step work failed")
		w.wantCommands()
	})
}
