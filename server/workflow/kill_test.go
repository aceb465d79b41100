package workflow

import (
	"fmt"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/internal/status/runstate"
	"github.com/provisionr/provisionr/server/state"
)

// The faults of TestKills.
const (
	leaderBeforeCommit = iota
	leaderAfterCommit
	agentKilled
	machineReset
	machineDestroyed
	faultKinds
)

// TestKills injects each kind of fault at each of a run's first 40 commits, which is more than an undisturbed run needs, and further
// faults at random. The test acts as a user who approves the run, and retries it after each pause once the pool is ready.
//
// Safeguard: A workflow's command starts at most once per attempt, even across a crash.
func TestKills(t *testing.T) {
	stride := 1
	if !depth.Full() {
		stride = 13
	}
	for seed := 0; seed < 40*faultKinds; seed += stride {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			withWebPoolOfSize(t, 3, func(w *testEnv) {
				k := &faultInjector{testEnv: w, seed: seed, random: rand.New(rand.NewPCG(uint64(seed), 0))}
				k.runToEnd()
				k.checkCommands()
				w.wantOneAtATime()
			})
		})
	}
}

type faultInjector struct {
	*testEnv
	seed, commits int
	random        *rand.Rand
	leaderDead    atomic.Bool
	// destroyed is the slot of the one machine that is lost for good, if any.
	destroyed string
}

// inject wraps each commit. The seed selects one commit and its fault; every other commit gets a random fault one time in ten.
func (k *faultInjector) inject(commit func() error) error {
	fault := -1
	if k.commits == k.seed/faultKinds {
		fault = k.seed % faultKinds
	} else if k.random.IntN(10) == 0 {
		fault = k.random.IntN(machineDestroyed)
	}
	k.commits++
	slot := "web-1"
	if busy := inState(state.CurrentStep(k.run()), runstate.Waiting, runstate.Running, runstate.Settling); len(busy) > 0 {
		slot = busy[0].GetName()
	}
	switch fault {
	case leaderBeforeCommit:
		k.crash()
	case leaderAfterCommit:
		defer k.crash()
	case machineDestroyed:
		k.destroyed = slot
		fallthrough
	case agentKilled, machineReset:
		// The fault happens either immediately or during the next command.
		time.AfterFunc(time.Duration(k.random.IntN(2))*time.Second, func() { k.breakMachine(fault, slot) })
	}
	return commit()
}

func (k *faultInjector) crash() {
	k.killLeader()
	k.leaderDead.Store(true)
}

func (k *faultInjector) breakMachine(fault int, slot string) {
	switch k.killAgent(slot); fault {
	case machineReset:
		k.Bounce(k.machineID(slot))
	case machineDestroyed:
		k.destroy(slot)
	}
}

func (k *faultInjector) runToEnd() {
	k.aroundCommit = k.inject
	k.restartLeader()
	k.startWorkflowWithSteps(
		`{name: work, onFailure: pause, machines: {pool: web, waves: ["1", "100%"], approve: {}, steps: [{run: [stop]}, {run: [start]}]}}`,
		`{name: done, tell: done}`)
	approvals := 0
	k.Until("the run ends", func(*state.Snapshot) bool {
		if k.leaderDead.Swap(false) {
			k.restartLeader()
		}
		// Retry only when the pool is ready. Retries on a dead machine would cause more and more leader crashes, and no leader would
		// live long enough to replace the machine.
		if state.Blocked(k.run()) && k.Ready("web", 3)(k.Read()) {
			k.must(k.controlRun("retry"))
		}
		if k.run().GetState() == runstate.Waiting && k.approve("bob") == nil {
			approvals++
		}
		if approvals == 0 && len(inState(state.CurrentStep(k.run()), runstate.Running, runstate.Succeeded)) > 1 {
			k.t.Fatal("a second machine started without approval")
		}
		return k.run().GetEnded() != nil
	})
	k.waitForRun(runstate.Succeeded, "")
	k.wantContains(k.notifications(), "done")
	k.stopLeader()
	if voided := len(k.events("WorkflowQuestionChanged")); approvals < 1 || approvals > 1+voided {
		k.t.Errorf("%d approvals were accepted, and %d voided; want one, plus at most one for each that was voided", approvals, voided)
	}
}

// checkCommands checks that each command completed once on each machine, and that each interrupted one paused the run.
func (k *faultInjector) checkCommands() {
	completed, interrupted := map[string]int{}, 0
	for _, t := range k.tasks {
		if t.result.GetState() == "unknown" {
			interrupted++
		} else {
			completed[t.command]++
		}
	}
	if pauses := len(k.events("WorkflowPaused")); pauses < interrupted {
		k.t.Errorf("%d commands were interrupted, but the run paused %d times", interrupted, pauses)
	}
	for _, slot := range []string{"web-1", "web-2", "web-3"} {
		for _, command := range []string{slot + " stop", slot + " start"} {
			if n := completed[command]; n > 1 || (n == 0 && slot != k.destroyed) {
				k.t.Errorf("%s completed %d times, want once: %q", command, n, k.commands())
			}
		}
	}
	k.t.Logf("%d commits, %d commands interrupted", k.commits, interrupted)
}
