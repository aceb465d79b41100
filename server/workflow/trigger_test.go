package workflow

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// installWithTriggers installs the workflow flow with triggers. It has one step and the parameter x.
func (w *testEnv) installWithTriggers(triggers, step string) {
	w.t.Helper()
	w.installWorkflow("flow", `parameters: [{name: x, default: ""}], triggers: [`+triggers+`], steps: [`+step+`]`)
}

const notifyParamX = `{name: a, tell: "{{ .Params.x }}"}`

// wantTriggeredRuns checks the values of x of all runs of flow, sorted.
func (w *testEnv) wantTriggeredRuns(want ...string) {
	w.t.Helper()
	var got []string
	for r := range w.Read().Runs() {
		if r.GetWorkflow() == "flow" {
			got = append(got, r.GetParameters()["x"])
		}
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		w.t.Errorf("fired for %q, want %q", got, want)
	}
}

func TestSchedulesOfTheSameMinuteBothFire(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		// Virtual time begins at midnight UTC.
		w.installWithTriggers(`{schedule: "2 0 * * *", parameters: {x: utc}},
			{schedule: "2 1 * * *", timezone: Europe/Berlin, parameters: {x: berlin}}`, notifyParamX)
		time.Sleep(3 * time.Minute)
		w.wantTriggeredRuns("berlin", "utc")
		if firings := w.Read().Workflow("flow").GetStatus().GetFirings(); len(firings) != 2 || firings[1].GetRun() != "flow-2" {
			t.Errorf("firings = %v, want two, the second with run flow-2", firings)
		}
	})
}

func TestMissedSchedulesAreReportedNotRepeated(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers(`{schedule: "*/5 * * * *"}`, notifyParamX)
		w.stopLeader()
		time.Sleep(17 * time.Minute)
		w.startLeader()
		time.Sleep(time.Minute)
		w.wantTriggeredRuns() // No run has started.
		if missed := w.events("TriggerMissed"); len(missed) != 1 {
			t.Errorf("missed = %q, want one event", missed)
		}
	})
}

// The first run waits for an approval that never comes, so the later scheduled times are reported as missed.
func TestScheduleDoesNotOverlapItself(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers(`{schedule: "* * * * *"}`, `{name: a, approve: {}}`)
		time.Sleep(3 * time.Minute)
		w.wantTriggeredRuns("") // Exactly one run, with an empty parameter.
		w.wantContains(w.events("TriggerMissed")[0], "flow-1 is still waiting")
	})
}

// One Raft log entry has three events. Each must start exactly one run, even if the leader changes between them.
func TestEachEventOfALogEntryFiresOnce(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers(`{event: ProofFailed, parameters: {x: POOL}}`, notifyParamX)
		w.stopLeader()
		w.Edit(func(s *state.Store) {
			tx := s.Begin()
			at := &provisionrv1.Version{Incarnation: w.Read().Version().GetIncarnation(), Index: w.Read().Version().GetIndex() + 1}
			for _, pool := range []string{"a", "b", "c"} {
				tx.AddEvent(&provisionrv1.Event{Reason: "ProofFailed", Pool: pool}, at)
			}
			w.must(tx.Commit())
			s.Publish()
		})
		w.aroundCommit = func(commit func() error) error { // Each leader dies after its first commit.
			defer w.killLeader()
			return commit()
		}
		for range 20 {
			w.restartLeader()
			time.Sleep(time.Second)
		}
		w.wantTriggeredRuns("a", "b", "c")
	})
}

// web-1 becomes ready before the triggers exist, and starts no run. Only web-2 and the resized pool do.
func TestNewTriggersIgnoreThePast(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers("", notifyParamX)
		w.Pool("web", 1)
		time.Sleep(time.Minute)
		w.installWithTriggers(`{event: MachineReady, parameters: {x: MACHINE}}, {event: PoolReady, pool: web, parameters: {x: POOL}}`, notifyParamX)
		w.restartLeader()
		w.Pool("web", 2)
		time.Sleep(time.Minute)
		w.wantTriggeredRuns("web", "web-2")
	})
}

func TestWorkflowDoesNotTriggerItself(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers(`{event: WorkflowSucceeded}`, notifyParamX)
		w.must(w.startWorkflow("flow", nil))
		time.Sleep(5 * time.Second)
		w.wantTriggeredRuns("") // Exactly one run, with an empty parameter.
	})
}

func TestEventWaitsAtTheLimitOfActiveRuns(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWithTriggers(`{event: MachineReady, parameters: {x: MACHINE}}`, notifyParamX)
		w.fillRuns()
		w.Pool("web", 1)
		w.Until("the machine is ready", w.Ready("web", 1))
		w.wantTriggeredRuns() // No run has started.
		w.waitForRun(runstate.Succeeded, "")
	})
}

func TestMachineStaysForItsDrainingWorkflow(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		const trigger = `{event: MachineDraining, parameters: {x: MACHINE}}`
		// This trigger rejects a step with waves, such as canary, because the run could wait until the machine is gone.
		w.wantError(w.apply(nil, manifest("flow", `triggers: [{event: MachineDraining}], steps: [`+canary+`]`)), "MachineDraining")
		w.installWithTriggers(trigger, `{name: move, machines: {names: ["{{ .Params.x }}"], steps: [{run: [sleep, 2m]}]}}`)
		w.Pool("web", 1)
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-2 sleep 2m")
		w.Until("the machine is gone", w.Ready("web", 1))
	})
}

func TestDrainingWorkflowWaitsForTheBalancer(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		balanced := func(s *provisionrv1.PoolSpec) { s.LoadBalancers = []*provisionrv1.LoadBalancer{{Name: "sim-a"}} }
		w.installWithTriggers(`{event: MachineDraining, parameters: {x: MACHINE}}`,
			`{name: stop, machines: {names: ["{{ .Params.x }}"], steps: [{run: [sleep, 2m]}]}}`)
		w.Pool("web", 2, balanced)
		time.Sleep(2 * time.Minute)
		id := w.Read().Slot("web-2").GetHolder()
		before := w.cloud.Target("sim-a", id)
		w.Pool("web", 1, balanced)
		w.waitForCommand("web-2 sleep 2m")
		if is := w.cloud.Target("sim-a", id); before != provisionrv1.Membership_STATE_HEALTHY || is != provisionrv1.Membership_STATE_OUT {
			t.Errorf("the target was %s, and is %s when the command starts; want healthy, then out", before, is)
		}
	})
}

// The command in rollout.beforeLeaving runs before a machine is deleted. It must run once, for its full two minutes, although the agent
// disconnects and the leader changes.
func TestBeforeLeavingOutlivesSessionAndLeader(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) {
			s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"sleep", "2m"}}
		})
		w.waitForCommand("web-2 sleep 2m")
		w.Connect(w.machineID("web-2"), false)
		w.restartLeader()
		if took := w.Until("the machine is gone", w.Ready("web", 1)); took < 119*time.Second || len(w.events("MachineLeft")) != 1 {
			t.Errorf("the machine was deleted after %s with failures %q, want one clean exit after 2m", took, w.events("LeaveFailed"))
		}
		w.wantCommands("web-2 sleep 2m")
	})
}

// The fake command fails with the argument "busy", and takes too long with "1h". Either way the machine is deleted, with an event.
func TestFailedBeforeLeavingIsReported(t *testing.T) {
	for argument, want := range map[string]string{"busy": "exit 3: busy", "1h": "no result within rollout.leaveWithin"} {
		withWebPoolOfSize(t, 1, func(w *testEnv) {
			w.failCommands("web-1 drain busy")
			w.Pool("web", 0, func(s *provisionrv1.PoolSpec) {
				s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"drain", argument}}
			})
			w.Until("the machine is gone", w.Ready("web", 0))
			w.wantContains(strings.Join(w.events("LeaveFailed"), "\n"), want)
		})
	}
}
