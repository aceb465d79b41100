package agent_test

import (
	"errors"
	"io/fs"
	"testing"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/e2e/support/agenttest"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// The pool has no packages, because the first boot must also end on a machine that has nothing to install.
// Safeguard: The agent's first run removes the file that marks the first boot.
func TestFirstRunEndsTheFirstBoot(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	hosttest.Write(t, h, cloudinit.FirstBootPath, "")
	startAgent(t, h)
	in := awaitSession(t, s)
	if _, err := h.ReadFile(cloudinit.FirstBootPath); err != nil {
		t.Errorf("before the first run: %v", err)
	}
	sendDesired(t, in, poolWithMotd("one"))
	awaitReport(t, in, "a change", func(all *agentv1.Report) bool { return len(all.Changes) > 0 })
	if _, err := h.ReadFile(cloudinit.FirstBootPath); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the first run: got %v, want the mark gone", err)
	}
}
