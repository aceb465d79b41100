package workflow

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/internal/version"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/feature"
)

// wantTurns checks how many turns workflow runs have begun.
func (w *testEnv) wantTurns(want int) {
	w.t.Helper()
	turns := slices.DeleteFunc(w.events("TurnBegun"), func(message string) bool { return !strings.Contains(message, " of run ") })
	if len(turns) != want {
		w.t.Errorf("got the turns %q, want %d", turns, want)
	}
}

// Safeguard: The machines of a workflow step take turns, even if it has no waves.
func TestStepTakesTurnsByDefault(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`steps: [{run: [a]}]`))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 a", "web-2 a", "web-3 a")
		w.wantOneAtATime()
	})
}

func TestNonDisruptiveStepRunsEverywhereAtOnce(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`nonDisruptive: true, steps: [{run: [sleep, 1m]}]`))
		if run := w.waitForRun(runstate.Succeeded, ""); run.GetEnded().AsTime().Sub(run.GetStarted().AsTime()) > 2*time.Minute {
			t.Errorf("the run took from %v to %v, want about one minute", run.GetStarted().AsTime(), run.GetEnded().AsTime())
		}
		w.wantTurns(0)
	})
}

func TestNonDisruptiveStepCannotHaveWaves(t *testing.T) {
	withWebPoolOfSize(t, 0, func(w *testEnv) {
		step := stepOnWeb(`nonDisruptive: true, waves: ["1"], steps: [{run: [a]}]`)
		w.wantError(w.apply(nil, manifest("flow", "steps: ["+step+"]")), "nonDisruptive")
	})
}

// The previous release starts its runs without turns_by_default.
func TestRunFromBeforeTheUpgradeTakesNoTurns(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.installWorkflow("child", "steps: ["+stepOnWeb(`steps: [{run: [b]}]`)+"]")
		w.installWorkflow("flow", "steps: ["+stepOnWeb(`steps: [{run: [a]}]`)+", {name: call, workflow: {name: child}}]")
		start, err := Prepare(w.Read(), "flow", nil, admin("ann"))
		w.must(err)
		start.Run.TurnsByDefault = false
		w.must(w.DoAs(admin("ann"), &raftlogv1.Command{Kind: &raftlogv1.Command_StartRun{StartRun: start}}))
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-1 a", "web-1 b")
		w.wantTurns(0)
	})
}

func TestWorkflowThatADrainCallsTakesNoTurns(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.installWorkflow("child", `parameters: [{name: x}], steps: [
			{name: leaver, machines: {names: ["{{ .Params.x }}"], steps: [{run: [a]}]}}, `+stepOnWeb(`steps: [{run: [b]}]`)+`]`)
		w.installWithTriggers(`{event: MachineDraining, parameters: {x: MACHINE}}`,
			`{name: call, workflow: {name: child, parameters: {x: "{{ .Params.x }}"}}}`)
		w.Pool("web", 1)
		w.waitForRun(runstate.Succeeded, "")
		w.wantCommands("web-2 a", "web-1 b")
		w.wantTurns(0)
	})
}

func TestTurnDoesNotFireItsOwnTriggerAgain(t *testing.T) {
	for _, event := range []string{"MachineReady", "PoolReady"} {
		withWebPoolOfSize(t, 0, func(w *testEnv) {
			w.installWithTriggers(`{event: `+event+`}`, stepOnWeb(`steps: [{run: [a]}]`))
			w.Pool("web", 1, oneAtATime)
			w.waitForRun(runstate.Succeeded, "")
			time.Sleep(10 * time.Minute)
			w.wantCommands("web-1 a")
		})
	}
}

func TestOnlineBackupTakesNoTurn(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.setBackups(&provisionrv1.Backups{Paths: []string{"/srv"}})
		time.Sleep(5 * time.Minute)
		w.startWorkflowWithSteps(`{name: a, workflow: {name: backups-web-save}}`)
		w.waitForRun(runstate.Succeeded, "")
		w.wantTurns(0)
	})
}

func TestRestoreFetchesBeforeItsTurn(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.setBackups(&provisionrv1.Backups{Paths: []string{"/srv"}})
		time.Sleep(5 * time.Minute)
		w.startWorkflowWithSteps(`{name: a, workflow: {name: backups-web-restore, parameters: {machine: web-1, snapshot: latest}}}`)
		w.waitForRun(runstate.Succeeded, "")
		w.wantTurns(1)
	})
}

func TestServersWriteNoNewFieldBeforeTheUpgradeIsFinished(t *testing.T) {
	store := state.New()
	tx := store.Begin()
	tx.PutCluster(&provisionrv1.Cluster{FeatureLevel: version.Previous.Level})
	tx.Put(&provisionrv1.Workflow{Metadata: &provisionrv1.Metadata{Name: "flow"}})
	tx.Put(&provisionrv1.Pool{
		Metadata: &provisionrv1.Metadata{Name: "web"}, Spec: &provisionrv1.PoolSpec{Backups: &provisionrv1.Backups{Stop: []string{"app"}}},
	})
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	store.Publish()
	start, err := Prepare(store.Read(), "flow", nil, admin("ann"))
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range append(backupSyncCommands(store.Read()), &raftlogv1.Command{Kind: &raftlogv1.Command_StartRun{StartRun: start}}) {
		if level := feature.ServerLevel(c); level > version.Previous.Level {
			t.Errorf("the command needs level %d: %v", level, c)
		}
	}
}
