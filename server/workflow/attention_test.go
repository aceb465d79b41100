package workflow

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// backUpX is a step that runs the command "backup X" on pool web, where X is the parameter x.
const backUpX = `{name: a, machines: {pool: web, steps: [{run: [backup, "{{ .Params.x }}"]}]}}`

func (w *testEnv) controlWorkflow(who *provisionrv1.Caller, action string, until *timestamppb.Timestamp) error {
	steer := &raftlogv1.SteerWorkflow{Workflow: "flow", Action: action, Until: until}
	return w.DoAs(who, &raftlogv1.Command{Kind: &raftlogv1.Command_SteerWorkflow{SteerWorkflow: steer}})
}

// wantFailures checks the unresolved failures of triggered runs that the workflow "flow" reports: their number, and the latest failed
// run.
func (w *testEnv) wantFailures(count uint32, run string) {
	w.t.Helper()
	if f := w.Read().Workflow("flow").GetStatus().GetFailure(); f.GetCount() != count || f.GetRun() != run {
		w.t.Errorf("got the failure %v, want %d with the run %q", f, count, run)
	}
}

// untilMinute sleeps until n minutes and 30 seconds after midnight, in virtual time.
func untilMinute(n time.Duration) {
	time.Sleep(time.Until(time.Now().Truncate(24 * time.Hour).Add(n*time.Minute + 30*time.Second)))
}

// The failure of a scheduled run is reported until a run of the same trigger, or with the same parameters, succeeds.
func TestSuccessEndsOnlyTheFailureOfTheSameJob(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		// Both schedules fail.
		w.failCommands("web-1 backup a", "web-1 backup b")
		w.installWithTriggers(`{schedule: "5 * * * *", parameters: {x: a}}, {schedule: "6,7 * * * *", parameters: {x: b}}`, backUpX)
		untilMinute(6)
		w.wantFailures(2, "flow-2")
		// Fix the second schedule. Its next run clears only its own failure.
		w.installWithTriggers(`{schedule: "5 * * * *", parameters: {x: a}}, {schedule: "6,7 * * * *", parameters: {x: mended}}`, backUpX)
		w.wantFailures(2, "flow-2")
		untilMinute(7)
		w.wantFailures(1, "flow-1")
		// A successful manual run with the first schedule's parameters clears the other.
		w.installWithTriggers("", notifyParamX)
		w.must(w.startWorkflow("flow", map[string]string{"x": "a"}))
		untilMinute(8)
		w.wantFailures(0, "")
		w.wantContains(w.events("WorkflowRecovered")[0], "flow-4 succeeded")
	})
}

func TestFailedManualRunIsNotReportedOnTheWorkflow(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.failCommands("web-1 backup a")
		w.installWithTriggers("", backUpX)
		w.must(w.startWorkflow("flow", map[string]string{"x": "a"}))
		w.waitForRun("failed", "")
		w.wantFailures(0, "")
	})
}

// There is no leader at 00:05, so the schedule is missed. That is reported as a failure without a run.
func TestMissedScheduleIsReportedUntilAcknowledged(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers(`{schedule: "5 0 * * *"}`, notifyParamX)
		w.stopLeader()
		untilMinute(7)
		w.startLeader()
		untilMinute(8)
		w.wantFailures(1, "")
		w.must(w.controlWorkflow(admin("ann"), "acknowledge", nil))
		w.wantFailures(0, "")
	})
}

// The workflow is suspended from 00:02:30 to 00:07:30, and changed meanwhile to run every minute. Only 00:08 starts a run.
func TestSuspendedTimesAreNeitherRunNorMissed(t *testing.T) {
	for name, lasts := range map[string]time.Duration{"until resumed": 0, "for a time": 5 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 0, func(w *testEnv) {
				untilMinute(2)
				var until *timestamppb.Timestamp
				if lasts > 0 {
					until = timestamppb.New(time.Now().Add(lasts))
				}
				w.installWithTriggers(`{schedule: "5 * * * *"}`, notifyParamX)
				w.must(w.controlWorkflow(admin("ann"), "suspend", until))
				w.installWithTriggers(`{schedule: "* * * * *"}`, notifyParamX)
				untilMinute(7)
				w.wantTriggeredRuns() // No run has started.
				if until == nil {
					w.must(w.controlWorkflow(admin("ann"), "resume", nil))
				}
				untilMinute(8)
				w.wantTriggeredRuns("") // Exactly one run, with an empty parameter.
				if s := w.Read().Workflow("flow").GetStatus(); s.GetSuspension() != nil || len(w.events("TriggerMissed")) > 0 {
					t.Errorf("got the status %v and the misses %q, want neither a suspension nor a miss", s, w.events("TriggerMissed"))
				}
			})
		})
	}
}

func TestSuspendingNeedsTheWorkflowsRole(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWorkflow("flow", `role: admin, triggers: [{schedule: "0 3 * * *"}], steps: [{name: a, tell: hello}]`)
		operator := &provisionrv1.Caller{Name: "ops", Kind: "user", Role: provisionrv1.Role_ROLE_OPERATOR}
		w.wantError(w.controlWorkflow(operator, "suspend", nil), "requires the role admin")
	})
}
