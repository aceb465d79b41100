package workflow

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/status/findings"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

func (w *testEnv) requestReplacement(id string) {
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReplaceMachine{ReplaceMachine: &raftlogv1.ReplaceMachine{Id: id, Reason: "by ann"}}}))
}

func (w *testEnv) requestRemoval(id string) {
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_RemoveMachine{RemoveMachine: &raftlogv1.RemoveMachine{Id: id}}}))
}

func (w *testEnv) requestReboot(id string) {
	request := &raftlogv1.RequestReboot{Id: id, BootId: w.Read().Machine(id).GetStatus().GetAgent().GetBootId(), Reason: "by ann"}
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_RequestReboot{RequestReboot: request}}))
}

// Safeguard: A machine is not replaced, removed or rebooted in the middle of a workflow's step.
func TestInterruptionWaitsForTheStep(t *testing.T) {
	isGone := func(w *testEnv, id string) bool { return isTerminated(w.Read().Machine(id)) }
	for name, tt := range map[string]struct {
		surge    uint32
		request  func(w *testEnv, id string)
		happened func(w *testEnv, id string) bool
	}{
		"replacement":            {0, (*testEnv).requestReplacement, isGone},
		"replacement with surge": {1, (*testEnv).requestReplacement, isGone},
		"removal":                {0, (*testEnv).requestRemoval, isGone},
		"scaling to zero":        {0, func(w *testEnv, _ string) { w.Pool("web", 0, oneAtATime) }, isGone},
		"reboot":                 {0, (*testEnv).requestReboot, func(w *testEnv, id string) bool { return w.Boots(id) > 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 2, func(w *testEnv) {
				w.Pool("web", 2, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Safety.MaxSurge = &tt.surge })
				w.Until("the pool has the policy", w.PoolReady("web", 2))
				id := w.machineID("web-1")
				// The action ends the run's hold, so the wait shows that the turn itself protects the machine.
				w.startWorkflowWithSteps(`{name: work, machines: {names: [web-1], steps: [
					{run: [sleep, 3m]}, {action: converge}, {wait: {for: 3m}}, {run: [finish]}]}}`)
				w.waitForCommand("web-1 sleep 3m")
				tt.request(w, id)
				w.waitForCommand("web-1 finish")
				if tt.happened(w, id) {
					t.Error("the machine was interrupted during the step")
				}
				if part := w.waitForRun(runstate.Succeeded, "").GetSteps()[0].GetMachines()[0]; part.GetState() != runstate.Succeeded {
					t.Errorf("got %v, want the machine to have succeeded", part)
				}
				if took := w.Until("the request is carried out", func(*state.Snapshot) bool { return tt.happened(w, id) }); took > 3*time.Minute {
					t.Errorf("the request was carried out %v after the step", took)
				}
			})
		})
	}
}

func TestMachineThatIsScaledAwayIsNotRebootedOrReplaced(t *testing.T) {
	for _, action := range []string{"reboot", "replace"} {
		withWebPoolOfSize(t, 2, func(w *testEnv) {
			id := w.machineID("web-1")
			w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [sleep, 1m]}, {action: ` + action + `}]`))
			w.waitForCommand("web-1 sleep 1m")
			w.requestRemoval(id)
			w.wantContains(w.waitForRun(runstate.Succeeded, "").GetSteps()[0].GetReason(), scaledAway)
			w.Until("the machine is gone", func(s *state.Snapshot) bool { return isTerminated(s.Machine(id)) })
		})
	}
}

func TestSlowRebootLeavesItsPoolProgressing(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.SetReboots(reconciletest.Reboots{Takes: 3 * time.Minute})
		id, statuses := w.machineID("web-1"), &poolview.Statuses{}
		w.requestReboot(id)
		w.Until("the machine is away", func(s *state.Snapshot) bool { return s.Machine(id).GetStatus().GetReboot() != nil })
		for s := w.Read(); s.Machine(id).GetStatus().GetTurn() != nil; s = w.Read() {
			status := statuses.Of(s, s.Pool("web"), time.Now())
			if status.GetState() == poolview.StateDegraded || findings.Condition(status.GetConditions(), poolview.Stalled).GetStatus() {
				t.Fatalf("got %v, want a pool that is neither degraded nor stalled", status)
			}
			if got := findings.AppearanceOf(s.Machine(id), time.Now()); !got.InTurn || got.Turn != "being interrupted: reboot: by ann" {
				t.Fatalf("got %+v, want a machine in its turn for a reboot\n%v", got, s.Machine(id).GetStatus())
			}
			time.Sleep(time.Second)
		}
	})
}
