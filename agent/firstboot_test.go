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

// TestFirstRunEndsTheFirstBoot does so without packages, since a machine whose image has them all serves too.
// Safeguard: The agent's first run removes the mark of the first boot.
func TestFirstRunEndsTheFirstBoot(t *testing.T) {
	s := agenttest.New(t, nil)
	h := newMachine(t, s)
	hosttest.Write(t, h, cloudinit.FirstBootPath, "")
	start(t, h)
	in := session(t, s)
	if _, err := h.ReadFile(cloudinit.FirstBootPath); err != nil {
		t.Errorf("before the first run: %v", err)
	}
	give(t, in, pool("one"))
	until(t, in, "a change", func(all *agentv1.Report) bool { return len(all.Changes) > 0 })
	if _, err := h.ReadFile(cloudinit.FirstBootPath); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("after the first run: got %v, want the mark gone", err)
	}
}
