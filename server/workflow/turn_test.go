package workflow

import (
	"fmt"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/status/runstate"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/plan/why"
	"github.com/provisionr/provisionr/server/state"
)

const oneByOne = `waves: ["1"], steps: [{run: [a]}]`

func aFile(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/x"}} }

func (w *world) steerRollout(c *raftlogv1.SteerRollout) {
	w.t.Helper()
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_SteerRollout{SteerRollout: c}}))
}

// give stops the leader, and makes one machine the first wave of a change.
func (w *world) give(slot string, change func(*provisionrv1.PoolSpec)) {
	w.outage()
	w.Pool("web", 2, oneAtATime, change)
	release := &raftlogv1.ReleaseGeneration{Pool: "web", Generation: 2, Machines: []string{w.id(slot)}}
	w.must(w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_ReleaseGeneration{ReleaseGeneration: release}}))
}

// abortBeforeItsTurn halts a change that web-1 has been given, but has not been interrupted for.
func (w *world) abortBeforeItsTurn(change func(*provisionrv1.PoolSpec)) {
	w.give("web-1", change)
	w.steerRollout(&raftlogv1.SteerRollout{Pool: "web", Halted: new("aborted")})
	w.lead()
	time.Sleep(10 * time.Second)
}

// waitsFor checks that the run, the rollout's status and the explanation of web-1 all name a cause and a command.
func (w *world) waitsFor(cause, command string) {
	w.t.Helper()
	time.Sleep(time.Minute)
	s := w.Read()
	rollout, machine := why.Rollout(s, s.Pool("web"), time.Now()), why.Machine(s, s.MachineNamed("web-1"), time.Now())
	for _, said := range []string{
		state.CurrentStep(w.run()).GetMachines()[0].GetReason(),
		fmt.Sprint(rollout.GetNext(), rollout.GetRemedies()),
		fmt.Sprint(machine.GetSummary(), machine.GetRemedies()),
	} {
		w.contains(said, cause)
		w.contains(said, "provisionr "+command)
	}
	w.contains(rollout.GetNext(), "run flow-1 waits")
	w.contains(machine.GetSummary(), "run flow-1 waits")
}

func TestHaltKeepsARunOnlyFromMachinesThatItsTurnWouldChange(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		w.abortBeforeItsTurn(aFile)
		w.launch(onWeb(oneByOne))
		w.waitsFor("the rollout is halted", "rollout undo web")
		w.ran("web-2 a")
		for _, m := range w.Machines("web") {
			if m.GetStatus().GetProvenGeneration() != 1 {
				t.Errorf("the halted generation has spread:\n%s", w.Describe())
			}
		}
		w.Pool("web", 2, oneAtATime)
		w.reaches(runstate.Succeeded, "")
		w.heldBudget()
	})
}

func TestRunsTurnDoesNotPassToAHaltedReplacement(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		id := w.id("web-1")
		w.abortBeforeItsTurn(func(s *provisionrv1.PoolSpec) { s.Os.Release = "13" })
		w.launch(onWeb(oneByOne))
		w.reaches(runstate.Succeeded, "")
		w.ran("web-1 a", "web-2 a")
		if time.Sleep(5 * time.Minute); w.id("web-1") != id {
			t.Errorf("web-1 was replaced:\n%s", w.Describe())
		}
	})
}

func TestRunBeginsWithTheMachineThatHaltedTheRollout(t *testing.T) {
	inWorld(t, 2, func(w *world) {
		crashes := func(s *provisionrv1.PoolSpec) { s.Files = []*provisionrv1.File{{Path: "/etc/x"}, {Path: "/etc/y"}} }
		w.give("web-2", crashes)
		w.lead()
		w.Until("web-2 halts the rollout", func(s *state.Snapshot) bool { return s.Pool("web").GetRollout().GetFailed() == "web-2" })
		w.launch(onWeb(oneByOne))
		w.untilStarted("web-2 a")
		w.Pool("web", 2, oneAtATime)
		w.reaches(runstate.Succeeded, "")
		w.ran("web-2 a", "web-1 a")
	})
}

func TestRunNamesWhatHoldsItsTurn(t *testing.T) {
	pause := func(pool string) func(*world) {
		return func(w *world) { w.steerRollout(&raftlogv1.SteerRollout{Pool: pool, Paused: new("a freeze")}) }
	}
	apply := func(change func(*provisionrv1.PoolSpec)) func(*world) {
		return func(w *world) { w.Pool("web", 2, oneAtATime, change) }
	}
	for _, c := range []struct {
		cause, command, fields string
		hold                   func(*world)
	}{
		{"rollout is paused", "rollout resume web", oneByOne, pause("web")},
		{"all rollouts are paused", "rollout resume --all", "steps: [{action: reboot}]", pause("")},
		{"web-2 is held", "machine release web-2", oneByOne, func(w *world) { w.must(w.hold("web-2", time.Hour)) }},
		{"maxUnavailable is 0", "edit pool web", oneByOne, apply(func(s *provisionrv1.PoolSpec) { s.Safety.MaxUnavailable = new(uint32) })},
		{"window opens", "edit pool web", oneByOne, apply(func(s *provisionrv1.PoolSpec) {
			s.Rollout = &provisionrv1.RolloutPolicy{Windows: []*provisionrv1.Window{{From: "22:00", To: "23:00"}}}
		})},
		{"check 0", "edit pool web", oneByOne, apply(func(s *provisionrv1.PoolSpec) {
			s.Checks = []*provisionrv1.Check{{Name: "0", Tcp: 80, On: "one"}}
		})},
	} {
		t.Run(c.cause, func(t *testing.T) {
			inWorld(t, 2, func(w *world) {
				c.hold(w)
				time.Sleep(time.Minute)
				w.launch(onWeb(c.fields))
				w.waitsFor(c.cause, c.command)
				w.ran()
			})
		})
	}
}

func TestRunNamesTheSlotsThatItLeavesOut(t *testing.T) {
	inWorld(t, 1, func(w *world) {
		w.launch("{name: first, wait: {for: 1m}}", onWeb("steps: [{run: [a]}]"))
		w.Pool("web", 2, oneAtATime)
		w.reaches(runstate.Succeeded, "selected its machines: web-2")
		w.ran("web-1 a")
	})
}
