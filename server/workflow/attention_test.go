package workflow

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// backUpX runs the command "backup X" on web-1.
const backUpX = `{name: a, machines: {pool: web, steps: [{run: [backup, "{{ .Params.x }}"]}]}}`

func (w *world) steerFlow(who *provisionrv1.Caller, action string, until *timestamppb.Timestamp) error {
	steer := &raftlogv1.SteerWorkflow{Workflow: "flow", Action: action, Until: until}
	return w.DoAs(who, &raftlogv1.Command{Kind: &raftlogv1.Command_SteerWorkflow{SteerWorkflow: steer}})
}

// hasFailure checks the failure of flow; a count of 0 means none.
func (w *world) hasFailure(count uint32, run string) {
	w.t.Helper()
	if f := w.Read().Workflow("flow").GetStatus().GetFailure(); f.GetCount() != count || f.GetRun() != run {
		w.t.Errorf("got the failure %v, want %d with the run %q", f, count, run)
	}
}

// untilMinute waits until 30 seconds past a minute of the virtual day.
func untilMinute(n time.Duration) {
	time.Sleep(time.Until(time.Now().Truncate(24 * time.Hour).Add(n*time.Minute + 30*time.Second)))
}

func TestSuccessEndsOnlyTheFailureOfTheSameJob(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.fail("web-1 backup a", "web-1 backup b")
		w.triggered(`{schedule: "5 * * * *", parameters: {x: a}}, {schedule: "6,7 * * * *", parameters: {x: b}}`, backUpX)
		untilMinute(6)
		w.hasFailure(2, "flow-2")
		w.triggered(`{schedule: "5 * * * *", parameters: {x: a}}, {schedule: "6,7 * * * *", parameters: {x: mended}}`, backUpX)
		w.hasFailure(2, "flow-2")
		untilMinute(7)
		w.hasFailure(1, "flow-1")
		w.triggered("", tellX)
		w.must(w.start("flow", map[string]string{"x": "a"}))
		untilMinute(8)
		w.hasFailure(0, "")
		w.contains(w.events(state.Recovered)[0], "flow-4 succeeded")
	})
}

func TestFailureOfAPersonsRunIsTheirs(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.fail("web-1 backup a")
		w.triggered("", backUpX)
		w.must(w.start("flow", map[string]string{"x": "a"}))
		w.reaches("failed", "")
		w.hasFailure(0, "")
	})
}

func TestMissedTimeNeedsAPersonUntilAcknowledged(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered(`{schedule: "5 0 * * *"}`, tellX)
		w.outage()
		untilMinute(7)
		w.lead()
		untilMinute(8)
		w.hasFailure(1, "")
		w.must(w.steerFlow(admin("ann"), "acknowledge", nil))
		w.hasFailure(0, "")
	})
}

func TestSuspendedTimesAreNeitherRunNorMissed(t *testing.T) {
	for name, lasts := range map[string]time.Duration{"until resumed": 0, "for a time": 5 * time.Minute} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, 0, func(w *world) {
				untilMinute(2)
				var until *timestamppb.Timestamp
				if lasts > 0 {
					until = timestamppb.New(time.Now().Add(lasts))
				}
				w.triggered(`{schedule: "5 * * * *"}`, tellX)
				w.must(w.steerFlow(admin("ann"), "suspend", until))
				w.triggered(`{schedule: "* * * * *"}`, tellX)
				untilMinute(7)
				w.fired()
				if until == nil {
					w.must(w.steerFlow(admin("ann"), "resume", nil))
				}
				untilMinute(8)
				w.fired("")
				if s := w.Read().Workflow("flow").GetStatus(); s.GetSuspension() != nil || len(w.events(state.TriggerMissed)) > 0 {
					t.Errorf("got the status %v and the misses %q, want neither a suspension nor a miss", s, w.events(state.TriggerMissed))
				}
			})
		})
	}
}

func TestSuspendingNeedsTheWorkflowsRole(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.install("flow", `role: admin, triggers: [{schedule: "0 3 * * *"}], steps: [{name: a, tell: hello}]`)
		operator := &provisionrv1.Caller{Name: "ops", Kind: "user", Role: provisionrv1.Role_ROLE_OPERATOR}
		w.refused(w.steerFlow(operator, "suspend", nil), "requires the role admin")
	})
}
