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

// triggered installs the workflow flow with triggers. It has one step and the parameter x.
func (w *world) triggered(triggers, step string) {
	w.t.Helper()
	w.install("flow", `parameters: [{name: x, default: ""}], triggers: [`+triggers+`], steps: [`+step+`]`)
}

const tellX = `{name: a, tell: "{{ .Params.x }}"}`

// fired checks the values of x of all runs of flow, sorted.
func (w *world) fired(want ...string) {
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
	inWorld(t, 0, func(w *world) {
		// Virtual time begins at midnight UTC.
		w.triggered(`{schedule: "2 0 * * *", parameters: {x: utc}}, {schedule: "2 1 * * *", timezone: Europe/Berlin, parameters: {x: berlin}}`, tellX)
		time.Sleep(3 * time.Minute)
		w.fired("berlin", "utc")
		if firings := w.Read().Workflow("flow").GetStatus().GetFirings(); len(firings) != 2 || firings[1].GetRun() != "flow-2" {
			t.Errorf("firings: %v", firings)
		}
	})
}

func TestMissedSchedulesAreReportedNotRepeated(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered(`{schedule: "*/5 * * * *"}`, tellX)
		w.outage()
		time.Sleep(17 * time.Minute)
		w.lead()
		time.Sleep(time.Minute)
		w.fired()
		if missed := w.events(state.TriggerMissed); len(missed) != 1 {
			t.Errorf("reported %q", missed)
		}
	})
}

func TestScheduleDoesNotOverlapItself(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered(`{schedule: "* * * * *"}`, `{name: a, approve: {}}`)
		time.Sleep(3 * time.Minute)
		w.fired("")
		w.contains(w.events(state.TriggerMissed)[0], "flow-1 is still waiting")
	})
}

func TestEachEventOfALogEntryFiresOnce(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered(`{event: ProofFailed, parameters: {x: POOL}}`, tellX)
		w.outage()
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
			w.failOver()
			time.Sleep(time.Second)
		}
		w.fired("a", "b", "c")
	})
}

func TestNewTriggersIgnoreThePast(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered("", tellX)
		w.Pool("web", 1)
		time.Sleep(time.Minute)
		w.triggered(`{event: MachineReady, parameters: {x: MACHINE}}, {event: PoolReady, pool: web, parameters: {x: POOL}}`, tellX)
		w.failOver()
		w.Pool("web", 2)
		time.Sleep(time.Minute)
		w.fired("web", "web-2")
	})
}

func TestWorkflowDoesNotTriggerItself(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered(`{event: WorkflowSucceeded}`, tellX)
		w.must(w.start("flow", nil))
		time.Sleep(5 * time.Second)
		w.fired("")
	})
}

func TestEventWaitsAtTheLimitOfActiveRuns(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		w.triggered(`{event: MachineReady, parameters: {x: MACHINE}}`, tellX)
		w.fillRuns()
		w.Pool("web", 1)
		w.Until("the machine is ready", w.Ready("web", 1))
		w.fired()
		w.reaches(runstate.Succeeded, "")
	})
}

func TestMachineStaysForItsDrainingWorkflow(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		const trigger = `{event: MachineDraining, parameters: {x: MACHINE}}`
		w.refused(w.apply(nil, manifest("flow", `triggers: [{event: MachineDraining}], steps: [`+canary+`]`)), "MachineDraining")
		w.triggered(trigger, `{name: move, machines: {names: ["{{ .Params.x }}"], steps: [{run: [sleep, 2m]}]}}`)
		w.Pool("web", 1)
		w.reaches(runstate.Succeeded, "")
		w.ran("web-2 sleep 2m")
		w.Until("the machine is gone", w.Ready("web", 1))
	})
}

func TestDrainingWorkflowWaitsForTheBalancer(t *testing.T) {
	inWorld(t, 0, func(w *world) {
		balanced := func(s *provisionrv1.PoolSpec) { s.LoadBalancers = []*provisionrv1.LoadBalancer{{Name: "sim-a"}} }
		w.triggered(`{event: MachineDraining, parameters: {x: MACHINE}}`,
			`{name: stop, machines: {names: ["{{ .Params.x }}"], steps: [{run: [sleep, 2m]}]}}`)
		w.Pool("web", 2, balanced)
		time.Sleep(2 * time.Minute)
		id := w.Read().Slot("web-2").GetHolder()
		before := w.cloud.Target("sim-a", id)
		w.Pool("web", 1, balanced)
		w.untilStarted("web-2 sleep 2m")
		if is := w.cloud.Target("sim-a", id); before != provisionrv1.Membership_STATE_HEALTHY || is != provisionrv1.Membership_STATE_OUT {
			t.Errorf("the target was %s, and is %s when the command starts", before, is)
		}
	})
}

func TestBeforeLeavingOutlivesSessionAndLeader(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.Pool("web", 1, func(s *provisionrv1.PoolSpec) {
			s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"sleep", "2m"}}
		})
		w.untilStarted("web-2 sleep 2m")
		w.Connect(w.id("web-2"), false)
		w.failOver()
		if took := w.Until("the machine is gone", w.Ready("web", 1)); took < 119*time.Second || len(w.events("MachineLeft")) != 1 {
			t.Errorf("it went after %s: %q", took, w.events("LeaveFailed"))
		}
		w.ran("web-2 sleep 2m")
	})
}

func TestFailedBeforeLeavingIsReported(t *testing.T) {
	for argument, want := range map[string]string{"busy": "exit 3: busy", "1h": "no result within rollout.leaveWithin"} {
		inWorld(t, 1, func(w *world) {
			w.fail("web-1 drain busy")
			w.Pool("web", 0, func(s *provisionrv1.PoolSpec) {
				s.Rollout = &provisionrv1.RolloutPolicy{BeforeLeaving: []string{"drain", argument}}
			})
			w.Until("the machine is gone", w.Ready("web", 0))
			w.contains(strings.Join(w.events("LeaveFailed"), "\n"), want)
		})
	}
}
