package command_test

import (
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const script = "printf x >>runs; touch made"

// Safeguard: An edited command runs again only if the manifest says that it may.
func TestEditIsRefusedUntilItIsUndoneOrMayRun(t *testing.T) {
	for _, c := range []*agentv1.Command{{Run: script, Creates: "/made"}, {Run: script, Test: "test -e made"}} {
		m := newMachine(t)
		m.expect(c, "", "x")
		c.Run = script + " # edited"
		m.expect(c, "edited after it ran", "x")
		c.Run = script
		m.expect(c, "", "x")
		c.Run, c.Reruns = script+" # edited", true
		m.expect(c, "", "xx")
		c.Reruns = false
		m.expect(c, "", "xx")
	}
}

func TestKeptResultStandsForBothVersionsAndRestartsNothing(t *testing.T) {
	m, c := newMachine(t), &agentv1.Command{Run: script, Creates: "/made"}
	m.expect(c, "", "x")
	first := m.read(successMarker)
	c.Run, c.KeepsResult = script+" # edited", true
	m.expect(c, "", "x")
	c.KeepsResult = false
	m.expect(c, "", "x")
	c.Run = script
	m.expect(c, "", "x")
	if m.read(successMarker) != first {
		t.Errorf("%s has changed", successMarker)
	}
}

func TestNewGuardDecidesAndCanBeUndone(t *testing.T) {
	m := newMachine(t)
	c := &agentv1.Command{Run: script + "{{ .Vars.v }}", Test: "test -e made{{ .Vars.v }}", Render: true}
	for _, step := range []struct{ v, runs string }{{"1", "x"}, {"2", "xx"}, {"1", "xx"}} {
		m.variables = map[string]string{"v": step.v}
		m.expect(c, "", step.runs)
	}
}

func TestOnlyVariablesThatTheScriptReadsEditIt(t *testing.T) {
	m, c := newMachine(t), &agentv1.Command{Run: script + " # {{ .Vars.v }} w", Creates: "/made", Render: true}
	m.variables = map[string]string{"v": "1", "w": "1"}
	m.expect(c, "", "x")
	m.variables["w"] = "2"
	m.expect(c, "", "x")
	m.variables["v"] = "2"
	m.expect(c, "edited after it ran", "x")
}

// Safeguard: Upgrading the agent neither runs nor refuses a command that was edited before.
func TestEditThatAnEarlierAgentMissedIsOnlyMarked(t *testing.T) {
	const state = "/var/lib/provisionr-agent/commands/one"
	for edit, wantMark := range map[string]bool{"": false, " # edited": true} {
		m, c := newMachine(t), &agentv1.Command{Run: script, Creates: "/made"}
		m.expect(c, "", "x")
		if err := m.Remove(state + ".versions"); err != nil {
			t.Fatal(err)
		}
		c.Run += edit
		m.expect(c, "", "x")
		m.expect(c, "", "x")
		if got := m.read(state+".missed") != ""; got != wantMark {
			t.Errorf("%q is marked: %t", edit, got)
		}
		c.KeepsResult = true
		if m.expect(c, "", "x"); m.read(state+".missed") != "" {
			t.Errorf("%q is still marked", edit)
		}
	}
}
