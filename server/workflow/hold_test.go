package workflow

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// holdTimeline polls until the run ends. It returns a timeline of the commands that started, with "held" and "free" where the run's
// hold on the machine began and ended. During a hold, Provisionr neither repairs nor changes a machine. A run takes a hold during
// a machine's turn, so that the agent does not restart a service that a command has stopped.
func (w *testEnv) holdTimeline(slot string) (timeline []string) {
	for held, seen := false, 0; !runstate.Final(w.run().GetState()); time.Sleep(10 * time.Millisecond) {
		if s := w.Read(); held != (s.RunHold(s.MachineNamed(slot)) != nil) {
			held = !held
			timeline = append(timeline, map[bool]string{true: "held", false: "free"}[held])
		}
		commands := w.commands()
		timeline, seen = append(timeline, commands[seen:]...), len(commands)
	}
	return timeline
}

// Safeguard: A command in waves starts only once its hold is in force.
func TestWhenARunHolds(t *testing.T) {
	for name, c := range map[string]struct {
		fields string
		want   []string
	}{
		"across waits": {`waves: ["1"], steps: [{run: [a]}, {wait: {for: 3s}}, {run: [b]}]`, []string{"held", "web-1 a", "web-1 b", "free"}},
		// Converging and booting both need the agent to start services, so the hold is lifted until the next command.
		"not while converging": {`waves: ["1"], steps: [{run: [a]}, {action: converge}, {run: [b]}]`,
			[]string{"held", "web-1 a", "free", "held", "web-1 b", "free"}},
		"not after a boot": {`waves: ["1"], steps: [{run: [a]}, {action: reboot}, {wait: {for: 3s}}, {run: [b]}]`,
			[]string{"held", "web-1 a", "free", "held", "web-1 b", "free"}},
		"across retries, until it fails": {`waves: ["1"], steps: [{run: [bad], retries: 1}]`, []string{"held", "web-1 bad", "web-1 bad", "free"}},
		"until the undo":                 {`waves: ["1"], steps: [{run: [bad]}], undo: [{run: [b]}]`, []string{"held", "web-1 bad", "web-1 b", "free"}},
		"without waves":                  {`steps: [{run: [a]}]`, []string{"held", "web-1 a", "free"}},
		"not if it is non-disruptive":    {`nonDisruptive: true, steps: [{run: [a]}]`, []string{"web-1 a"}},
	} {
		t.Run(name, func(t *testing.T) {
			withWebPoolOfSize(t, 1, func(w *testEnv) {
				w.failCommands("web-1 bad")
				w.startWorkflowWithSteps(stepOnWeb(c.fields))
				if got := w.holdTimeline("web-1"); !slices.Equal(got, c.want) {
					t.Errorf("got %q, want %q", got, c.want)
				}
			})
		})
	}
}

// web-2 fails and is still out of service, so it is undone before web-1 may be interrupted again.
func TestHalfDoneMachineIsUndoneFirst(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.failCommands("web-2 change")
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [change]}], undo: [{run: [undo]}]`))
		w.waitForRun(runstate.Failed, "")
		w.wantCommands("web-1 change", "web-2 change", "web-2 undo", "web-1 undo")
		w.wantOneAtATime()
	})
}

// holdFor holds a machine as ann, or releases it if lasts is 0.
func (w *testEnv) holdFor(slot string, lasts time.Duration) error {
	c := &raftlogv1.HoldMachine{Id: w.machineID(slot), Reason: "a new disk"}
	if lasts > 0 {
		c.Until = timestamppb.New(time.Now().Add(lasts))
	}
	return w.DoAs(admin("ann"), &raftlogv1.Command{Kind: &raftlogv1.Command_HoldMachine{HoldMachine: c}})
}

func twoAtATime(s *provisionrv1.PoolSpec) { s.Safety.MaxUnavailable = new(uint32(2)) }

// The pool allows one unavailable machine. An operator's hold on web-2 uses that up, which blocks both a second hold and a run.
func TestHoldCountsAgainstTheBudget(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.must(w.holdFor("web-2", time.Hour))
		w.wantError(w.holdFor("web-1", time.Hour), "safety.maxUnavailable (1)")
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [a]}]`))
		time.Sleep(time.Minute)
		w.wantCommands() // No command has run.
		w.wantContains(w.Read().Pool("web").GetRollout().GetWait().GetMessage(), "provisionr machine release web-2")
		w.must(w.holdFor("web-2", 0))
		w.waitForRun(runstate.Succeeded, "")
	})
}

func TestWavesGoAroundAHeldMachineUntilItsHoldExpires(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		w.Pool("web", 2, twoAtATime)
		w.must(w.holdFor("web-1", 5*time.Minute))
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [a]}]`))
		time.Sleep(4 * time.Minute)
		w.wantCommands("web-2 a")
		w.wantContains(state.CurrentStep(w.run()).GetMachines()[0].GetReason(), "provisionr machine release web-1")
		w.waitForRun(runstate.Succeeded, "")
		if got := w.events("HoldExpired"); len(got) != 1 {
			t.Errorf("got events %q, want one", got)
		}
	})
}

func TestRolloutGoesAroundAHeldMachine(t *testing.T) {
	withWebPoolOfSize(t, 3, func(w *testEnv) {
		w.must(w.holdFor("web-1", time.Hour))
		w.Pool("web", 3, twoAtATime, func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/x"}} })
		time.Sleep(30 * time.Minute)
		pool := w.Read().Pool("web")
		view := poolview.Of(w.Read(), pool)
		// web-1 must still be on generation 1 of the spec.
		if view.UpToDate != 2 || view.Slot(1).Wanted != 1 || pool.GetRollout().GetHalted() != "" {
			t.Errorf("want all but web-1 up to date:\n%s", w.Describe())
		}
		w.wantContains(view.Status().GetMessage(), "provisionr machine release web-1")
		w.must(w.holdFor("web-1", 0))
		w.Until("the pool is ready", w.PoolReady("web", 3))
	})
}

// Safeguard: A held machine is not replaced, even if it is off.
func TestHeldMachineIsKeptWhileItIsOffAndForAWhileAfter(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		id := w.machineID("web-1")
		w.must(w.holdFor("web-1", 2*time.Hour))
		w.destroy("web-1")
		time.Sleep(time.Hour)
		w.must(w.holdFor("web-1", 0))
		time.Sleep(10 * time.Second)
		if phase := w.Read().Machine(id).GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_UNREACHABLE || w.events("MachineUnreachable") != nil {
			t.Errorf("got phase %v and events %q, want an unreachable machine and no alarm", phase, w.events("MachineUnreachable"))
		}
		w.Until("web-1 is replaced", func(*state.Snapshot) bool { return w.machineID("web-1") != id })
	})
}

// Safeguard: A held machine is not scaled away.
func TestShrinkingSparesAHeldMachine(t *testing.T) {
	withWebPoolOfSize(t, 2, func(w *testEnv) {
		id := w.machineID("web-2")
		w.must(w.holdFor("web-2", time.Hour))
		for _, size := range []uint32{1, 0} {
			w.Pool("web", size, oneAtATime)
			time.Sleep(5 * time.Minute)
			if phase := w.Read().Machine(id).GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_READY {
				t.Errorf("at size %d, got phase %v, want ready", size, phase)
			}
		}
		w.must(w.holdFor("web-2", 0))
		w.Until("web-2 is gone", func(s *state.Snapshot) bool { return isTerminated(s.Machine(id)) })
	})
}

func TestARunDoesNotWaitForAMachineThatIsGone(t *testing.T) {
	withWebPoolOfSize(t, 1, func(w *testEnv) {
		w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [{run: [sleep, 5h], timeout: 6h}]`))
		w.waitForCommand("web-1 sleep 5h")
		w.destroy("web-1")
		w.waitForRun(runstate.Paused, "no longer lists the machine")
	})
}

// Safeguard: A machine that is switched off during its steps pauses the run, and is kept whatever safety.whenStopped says.
func TestRunKeepsAMachineThatStops(t *testing.T) {
	for command, steps := range map[string]string{"sleep 5h": `{run: [sleep, 5h], timeout: 6h}`, "a": `{run: [a]}, {wait: {for: 1h}}`} {
		t.Run(command, func(t *testing.T) {
			withWebPoolOfSize(t, 1, func(w *testEnv) {
				w.Pool("web", 1, oneAtATime, func(s *provisionrv1.PoolSpec) { s.Safety.WhenStopped = "replace" })
				id := w.machineID("web-1")
				w.startWorkflowWithSteps(stepOnWeb(`waves: ["1"], steps: [` + steps + `]`))
				w.waitForCommand("web-1 " + command)
				time.Sleep(10 * time.Second)
				w.cloud.PowerOff(id)
				w.waitForRun(runstate.Paused, "the machine has stopped")
				time.Sleep(5 * time.Minute)
				w.wantContains(state.WithRepair(w.Read().Machine(id)).GetStatus().GetFailure().GetNext(), "has not finished with it")
			})
		})
	}
}
