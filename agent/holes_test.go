package agent_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent"
	"github.com/provisionr/provisionr/agent/converge"
	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/resource/file"
	"github.com/provisionr/provisionr/agent/upgrade"
	"github.com/provisionr/provisionr/e2e/support/agenttest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A desired state that causes a panic does not crash the agent, whether it is previewed, received or loaded from the cache. The next
// valid state is applied.
func TestPoisonousStateDoesNotEndTheAgent(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	poisonous := func(p *agent.Parts) {
		p.Resources = func(s *desired.State, h *host.Host) []converge.Resource {
			if s.Pool.Variables["v"] == "poison" {
				panic("cannot be")
			}
			return file.New(s, h)
		}
	}
	reportsPanic := func(all *agentv1.Report) bool { return strings.Contains(all.Message, "defect: cannot be") }
	_, stop := startAgentWith(t, h, poisonous)
	in := awaitSession(t, s)
	d, components := agenttest.Desired(t, poolWithMotd("poison"))
	a := in.Ask(t, &agentv1.Ask{Id: "preview", Kind: &agentv1.Ask_Preview{Preview: &agentv1.Preview{Desired: d, Components: components}}})
	if !strings.Contains(a.Error, "cannot be") {
		t.Errorf("preview = %v, want the panic as an error", a)
	}
	sendDesired(t, in, poolWithMotd("poison"))
	awaitReport(t, in, "the defect", reportsPanic)
	stop()
	startAgentWith(t, h, poisonous)
	in = awaitSession(t, s)
	awaitReport(t, in, "the defect from the cache", reportsPanic)
	sendDesired(t, in, poolWithMotd("good"))
	awaitReport(t, in, "a good state", func(all *agentv1.Report) bool { return all.Converged })
}

// At boot, a drop-in of the agent's unit calls Undo with "boot". That rolls back an upgrade from an earlier boot without touching any
// unit.
func TestBootUndoesAnUpgrade(t *testing.T) {
	h, _, units := hosttest.New(t)
	old := upgrade.Program + "-0123456789ab"
	if err := h.MkdirAll(filepath.Dir(upgrade.Program), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := h.MkdirAll("/var/lib/provisionr-agent", 0o700); err != nil {
		t.Fatal(err)
	}
	write(t, h, old, "old")
	if undone, err := agent.Undo(t.Context(), &h, "boot"); len(undone) != 0 || err != nil {
		t.Fatalf("Undo = %v, %v; want nothing undone", undone, err)
	}
	write(t, h, "/var/lib/provisionr-agent/upgrade.json", `{"from":"`+filepath.Base(old)+`","to":"provisionr-agent-ffff","version":"v2","boot_id":"another"}`)
	if undone, err := agent.Undo(t.Context(), &h, "boot"); len(undone) != 1 || err != nil {
		t.Fatalf("Undo = %v, %v; want the upgrade undone", undone, err)
	}
	if data, err := os.ReadFile(filepath.Join(h.Root, upgrade.Program)); err != nil || string(data) != "old" {
		t.Errorf("executable = %q, %v; want the old one", data, err)
	}
	if log := units.Log(); len(log) != 0 {
		t.Errorf("unit operations = %q, want none", log)
	}
}
