package agent_test

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/agenttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// Examine is a server's request to run health checks. The agent refuses it until it has a desired state, and then returns one outcome
// for each check.
func TestExamineRunsHealthChecksOnceThereIsADesiredState(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	machine, err := agent.RealParts(&host.Host{Root: h.Root, Commands: host.Processes{}}, slog.New(slog.DiscardHandler))
	if err != nil {
		t.Fatal(err)
	}
	startAgentWith(t, h, func(p *agent.Parts) { p.Examine = machine.Examine })
	in := awaitSession(t, s)
	ask := func(id string, e *agentv1.Examine) *agentv1.Answer {
		return in.Ask(t, &agentv1.Ask{Id: id, Kind: &agentv1.Ask_Examine{Examine: e}})
	}
	if a := ask("early", &agentv1.Examine{}); !strings.Contains(a.Error, "no desired state yet") {
		t.Errorf("answer without a desired state = %v, want an error", a)
	}
	sendDesired(t, in, poolWithMotd("one"))
	awaitReport(t, in, "converged", func(all *agentv1.Report) bool { return all.Converged })
	// Last is a further command, whose success is returned in the answer's field of the same name.
	a := ask("now", &agentv1.Examine{Checks: []*agentv1.Check{{Name: "good", Command: []string{"echo", "fine"}}, {Name: "bad", Command: []string{"false"}}}, Last: []string{"true"}})
	if got := a.GetExamination(); a.Error != "" || !got.GetLast() || len(got.Outcomes) != 2 || !got.Outcomes[0].Holds || got.Outcomes[0].Found != "fine" || got.Outcomes[1].Holds {
		t.Errorf("answer = %v, want Last set, the first check passed and the second failed", a)
	}
}
