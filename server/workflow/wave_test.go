package workflow

import (
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// A step processes its machines in batches, called waves: ["1", "100%"] means one machine first, and then the rest. The fake agents let
// the "last" command succeed only on web-1, so that machine is processed last.
func TestLeaderGoesLast(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1", "100%"], last: [is-leader], steps: [{run: [restart, "{{ .Machine.Name }}"]}]`))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-2 restart web-2", "web-3 restart web-3", "web-1 restart web-1")
		w.wantOneAtATime()
		w.wantContains(w.events("WorkflowCommand")[0], "web-2: restart web-2")
	})
}

// Safeguard: By default, a step in waves stops at its first failure.
func TestFailureStopsTheRestOfItsWave(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.failCommands("web-1 change")
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["100%"], steps: [{run: [change]}], undo: [{run: [undo]}]`))
		w.waitForRun(runstate.Failed, "web-1: exit 3")
		w.wantCommands("web-1 change", "web-1 undo")
	})
}

// maxFailed tolerates the failure on web-1. The second failure, on web-3, stops the step before it reaches web-4.
func TestFailuresAreCountedAcrossWaves(t *testing.T) {
	withWebPoolOfSize(t, 4, func(w *testEnv) {
		w.failCommands("web-1 change", "web-3 change")
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], maxFailed: 1, steps: [{run: [change]}]`))
		w.waitForRun(runstate.Failed, "see also web-3")
		w.wantCommands("web-1 change", "web-2 change", "web-3 change")
	})
}

func TestUnreachableMachineFails(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		// Make every machine's agent stop responding.
		w.Break(func(string) bool { return true })
		time.Sleep(2 * time.Second)
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [change], timeout: 5s}]`))
		w.waitForRun(runstate.Failed, "web-1: unreachable")
	})
}

// The pool's disruption budget allows one unavailable machine. Two concurrent runs must respect that limit together.
func TestTwoRunsShareTheBudgetAndNeverAMachine(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["100%"], steps: [{run: [stop]}, {run: [start]}]`))
		w.must(w.startWorkflow("flow", nil))
		w.waitForRun(runstate.Succeeded, "")
		w.Until("the second run succeeds", func(s *state.Snapshot) bool { return s.Run("flow-2").GetState() == runstate.Succeeded })
		w.wantOneAtATime()
	})
}

func TestRunAndRolloutShareTheBudget(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.Check = func(*reconciletest.World) {
			if away := poolview.Of(w.Read(), w.Read().Pool("web")).Budget.Out; away > 1 {
				t.Fatalf("%d machines are out of service, want at most 1", away)
			}
		}
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["100%"], last: [is-leader], steps: [{run: [sleep, 10s]}]`))
		w.Pool("web", 3, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/new"}} })
		// The first RolloutDone event is from the creation of the pool.
		w.Until("both are done", func(*state.Snapshot) bool {
			return w.run().GetState() == runstate.Succeeded && len(w.events("RolloutDone")) == 2
		})
		w.wantOneAtATime()
	})
}

// A turn is a machine's permission to interrupt its services. Ending it while a command runs would let a second machine go down.
func TestTurnCannotEndUnderACommand(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [sleep, 10s]}]`))
		w.waitForCommand("web-1 sleep 10s")
		end := &raftlogv1.EndTurn{Id: w.machineID("web-1"), Since: w.Read().MachineNamed("web-1").GetStatus().GetTurn().GetSince()}
		w.wantError(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_EndTurn{EndTurn: end}}), "run flow-1")
	})
}

// A run uses the definition and the machines that existed when it started: neither the new command nor the new machine web-2.
func TestRunKeepsItsDefinitionAndMachines(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: grow, scale: {pool: web, size: "2"}}`, stepOnWeb(`steps: [{run: [old]}]`))
		w.installWorkflow("flow", "steps: ["+stepOnWeb(`steps: [{run: [new]}]`)+"]")
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 old")
	})
}

func TestStepCanSelectWhatAnEarlierStepCreates(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: grow, scale: {pool: web, size: "2"}}`, `{name: seed, machines: {names: [web-2], steps: [{run: [seed]}]}}`)
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-2 seed")
	})
}

// A pool, a role, labels and a state must all match. Machines listed under names are added to the result, and come first.
func TestSelection(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.Pool("db", 1, func(s *provisionrv1.PoolSpec) { s.Roles = []string{"store"} })
		w.Until("db is ready", w.PoolReady("db", 1))
		for selector, want := range map[string]string{
			"role: store":                           "taking turns, on db-1",
			"pool: web, role: store":                "on no machine",
			"labels: {tier: front}":                 "on no machine",
			"pool: web, state: degraded":            "on no machine",
			"pool: web, names: [web-2]":             "taking turns, in 2 waves: web-2 | web-1",
			"pool: web, nonDisruptive: true":        "x, on web-1, web-2 at once",
			`pool: web, state: ready, waves: ["1"]`: "in 2 waves: web-1 | web-2",
		} {
			w.installWorkflow("flow", "steps: [{name: a, machines: {"+selector+", steps: [{run: [x]}]}}]")
			start, err := Prepare(w.Read(), "flow", nil, admin("ann"))
			w.must(err)
			w.wantContains(Describe(start.GetRun())[0], want)
		}
	})
}

// A step that selects no machine fails if its selector looks like a mistake. Otherwise (the cases with "") it is skipped.
func TestStepWithoutMachinesDoesNotSucceed(t *testing.T) {
	for step, failure := range map[string]string{
		"machines: {role: databse":                       "no pool has the role databse (did you mean database?)",
		"machines: {labels: {tier: front}, state: ready": "no pool has the label tier=front",
		"machines: {pool: web, role: database":           "no pool has the name web and the role database",
		`machines: {pool: '{{ "web" }}', role: database`: "", // The pool is a template, so the role is only a filter.
		"machines: {role: database":                      "", // The pool exists, with size 0.
		"machines: {pool: web, state: degraded":          "", // No machine is in that state.
		`if: "false", machines: {role: databse`:          "", // The step is disabled.
	} {
		withWebPoolOfSize(t, 1, func(w *testEnv) {
			w.Pool("db", 0, func(s *provisionrv1.PoolSpec) { s.Roles = []string{"database"} })
			w.startWorkflowWithSteps("{name: a, " + step + ", steps: [{run: [x]}]}}")
			if failure != "" {
				w.waitForRun(runstate.Failed, failure)
			} else {
				w.wantContains(state.CurrentStep(w.waitForRun(runstate.Succeeded, "")).GetState(), runstate.Skipped)
			}
		})
	}
}

// The run selects its machines when it starts, before any pool has the role. It must fail rather than silently skip the new pool.
func TestStepFailsIfItsPoolComesTooLate(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.startWorkflowWithSteps(`{name: rest, wait: {for: 2m}}`, `{name: a, machines: {role: store, steps: [{run: [x]}]}}`)
		time.Sleep(time.Second)
		w.Pool("db", 1, func(s *provisionrv1.PoolSpec) { s.Roles = []string{"store"} })
		w.waitForRun(runstate.Failed, "pool db did not exist")
	})
}

// Invalid parameters are rejected before the run starts. The table maps a part of the expected error to the parameters.
func TestStartIsRefused(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		w.installWorkflow("flow", `parameters: [{name: pool, default: web}, {name: count, type: number, default: "1"},
			{name: mode, choices: [a], default: a}],
			steps: [{name: a, machines: {pool: "{{ .Params.pool }}", steps: [{run: [x]}]}}]`)
		for want, parameters := range map[string]map[string]string{
			`no parameter "pol"`:    {"pol": "web"},
			`cannot find pool "db"`: {"pool": "db"},
			`cannot find pool ""`:   {"pool": ""},
			"is not a number":       {"count": "many"},
			"is not one of a":       {"mode": "b"},
			"longer than":           {"pool": strings.Repeat("x", maxParameter+1)},
		} {
			w.wantError(w.startWorkflow("flow", parameters), want)
		}
	})
}
