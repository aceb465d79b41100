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

// The fake agents let the "last" command succeed only on web-1, so that machine is processed last.
func TestLeaderGoesLast(t *testing.T) {
	withWebPool(t, 3, func(w *testEnv) {
		w.startSteps(stepOnWeb(`waves: ["1", "100%"], last: [is-leader], steps: [{run: [restart, "{{ .Machine.Name }}"]}]`))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-2 restart web-2", "web-3 restart web-3", "web-1 restart web-1")
		w.wantOneAtATime()
		w.wantContains(w.events("WorkflowCommand")[0], "web-2: restart web-2")
	})
}

// Safeguard: By default, a step in waves stops at its first failure.
func TestFailureStopsTheRestOfItsWave(t *testing.T) {
	withWebPool(t, 3, func(w *testEnv) {
		w.failCommands("web-1 change")
		w.startSteps(stepOnWeb(`waves: ["100%"], steps: [{run: [change]}], undo: [{run: [undo]}]`))
		w.waitForRun(runstate.Failed, "web-1: exit 3")
		w.wantCommands("web-1 change", "web-1 undo")
	})
}

func TestFailuresAreCountedAcrossWaves(t *testing.T) {
	withWebPool(t, 4, func(w *testEnv) {
		w.failCommands("web-1 change", "web-3 change")
		w.startSteps(stepOnWeb(`waves: ["1"], maxFailed: 1, steps: [{run: [change]}]`))
		w.waitForRun(runstate.Failed, "see also web-3")
		w.wantCommands("web-1 change", "web-2 change", "web-3 change")
	})
}

func TestUnreachableMachineFails(t *testing.T) {
	withWebPool(t, 1, func(w *testEnv) {
		w.Break(func(string) bool { return true })
		time.Sleep(2 * time.Second)
		w.startSteps(stepOnWeb(`steps: [{run: [change], timeout: 5s}]`))
		w.waitForRun(runstate.Failed, "web-1: unreachable")
	})
}

func TestTwoRunsShareTheBudgetAndNeverAMachine(t *testing.T) {
	withWebPool(t, 2, func(w *testEnv) {
		w.startSteps(stepOnWeb(`waves: ["100%"], steps: [{run: [stop]}, {run: [start]}]`))
		w.must(w.start("flow", nil))
		w.waitForRun(runstate.Succeeded, "")
		w.Until("the second run succeeds", func(s *state.Snapshot) bool { return s.Run("flow-2").GetState() == runstate.Succeeded })
		w.wantOneAtATime()
	})
}

func TestRunAndRolloutShareTheBudget(t *testing.T) {
	withWebPool(t, 3, func(w *testEnv) {
		w.Check = func(*reconciletest.World) {
			if away := poolview.Of(w.Read(), w.Read().Pool("web")).Budget.Out; away > 1 {
				t.Fatalf("%d machines are out of service, want at most 1", away)
			}
		}
		w.startSteps(stepOnWeb(`waves: ["100%"], last: [is-leader], steps: [{run: [sleep, 10s]}]`))
		w.Pool("web", 3, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/new"}} })
		w.Until("both are done", func(*state.Snapshot) bool {
			return w.run().GetState() == runstate.Succeeded && len(w.events("RolloutDone")) == 2
		})
		w.wantOneAtATime()
	})
}

func TestTurnCannotEndUnderACommand(t *testing.T) {
	withWebPool(t, 1, func(w *testEnv) {
		w.startSteps(stepOnWeb(`waves: ["1"], steps: [{run: [sleep, 10s]}]`))
		w.waitForCommand("web-1 sleep 10s")
		end := &raftlogv1.EndTurn{Id: w.machineID("web-1"), Since: w.Read().MachineNamed("web-1").GetStatus().GetTurn().GetSince()}
		w.wantError(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_EndTurn{EndTurn: end}}), "run flow-1")
	})
}

func TestRunKeepsItsDefinitionAndMachines(t *testing.T) {
	withWebPool(t, 1, func(w *testEnv) {
		w.startSteps(`{name: grow, scale: {pool: web, size: "2"}}`, stepOnWeb(`steps: [{run: [old]}]`))
		w.install("flow", "steps: ["+stepOnWeb(`steps: [{run: [new]}]`)+"]")
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 old")
	})
}

func TestStepCanSelectWhatAnEarlierStepCreates(t *testing.T) {
	withWebPool(t, 1, func(w *testEnv) {
		w.startSteps(`{name: grow, scale: {pool: web, size: "2"}}`, `{name: seed, machines: {names: [web-2], steps: [{run: [seed]}]}}`)
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-2 seed")
	})
}

func TestSelection(t *testing.T) {
	withWebPool(t, 2, func(w *testEnv) {
		w.Pool("db", 1, func(s *provisionrv1.PoolSpec) { s.Roles = []string{"store"} })
		w.Until("db is ready", w.PoolReady("db", 1))
		for selector, want := range map[string]string{
			"role: store":                           "on db-1 at once",
			"pool: web, role: store":                "on no machine",
			"labels: {tier: front}":                 "on no machine",
			"pool: web, state: degraded":            "on no machine",
			"pool: web, names: [web-2]":             "on web-2, web-1 at once",
			`pool: web, state: ready, waves: ["1"]`: "in 2 waves: web-1 | web-2",
		} {
			w.install("flow", "steps: [{name: a, machines: {"+selector+", steps: [{run: [x]}]}}]")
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
		`machines: {pool: '{{ "web" }}', role: database`: "",
		"machines: {role: database":                      "",
		"machines: {pool: web, state: degraded":          "",
		`if: "false", machines: {role: databse`:          "",
	} {
		withWebPool(t, 1, func(w *testEnv) {
			w.Pool("db", 0, func(s *provisionrv1.PoolSpec) { s.Roles = []string{"database"} })
			w.startSteps("{name: a, " + step + ", steps: [{run: [x]}]}}")
			if failure != "" {
				w.waitForRun(runstate.Failed, failure)
			} else {
				w.wantContains(state.CurrentStep(w.waitForRun(runstate.Succeeded, "")).GetState(), runstate.Skipped)
			}
		})
	}
}

func TestStepFailsIfItsPoolComesTooLate(t *testing.T) {
	withWebPool(t, 0, func(w *testEnv) {
		w.startSteps(`{name: rest, wait: {for: 2m}}`, `{name: a, machines: {role: store, steps: [{run: [x]}]}}`)
		time.Sleep(time.Second)
		w.Pool("db", 1, func(s *provisionrv1.PoolSpec) { s.Roles = []string{"store"} })
		w.waitForRun(runstate.Failed, "pool db did not exist")
	})
}

func TestStartIsRefused(t *testing.T) {
	withWebPool(t, 0, func(w *testEnv) {
		w.install("flow", `parameters: [{name: pool, default: web}, {name: count, type: number, default: "1"}, {name: mode, choices: [a], default: a}],
			steps: [{name: a, machines: {pool: "{{ .Params.pool }}", steps: [{run: [x]}]}}]`)
		for want, parameters := range map[string]map[string]string{
			`no parameter "pol"`:    {"pol": "web"},
			`cannot find pool "db"`: {"pool": "db"},
			`cannot find pool ""`:   {"pool": ""},
			"is not a number":       {"count": "many"},
			"is not one of a":       {"mode": "b"},
			"longer than":           {"pool": strings.Repeat("x", maxParameter+1)},
		} {
			w.wantError(w.start("flow", parameters), want)
		}
	})
}
