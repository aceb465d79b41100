package host

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

// Safeguard: The folder of a server's simulated machines is removed at its next start, and not while it runs.
func TestStartRemovesSimulatedMachinesOfAKilledServer(t *testing.T) {
	s := newSite(t)
	s.addServer("s1")
	s.run(labWithDisk, "apply", "--yes", "-f", "-")
	if err := removeSimulated(s.data("s1")); !errs.Is(err, errs.Conflict) {
		t.Errorf("while the server runs: got %v, want a refusal", err)
	}
	s.kill("s1")
	left := globIn(s.data("s1"), simulatedDir, "*")
	s.restartServer("s1", "127.0.0.1")
	s.await("s1", "serves")
	if len(left) != 1 || exists(left[0]) {
		t.Errorf("the killed server left %q, want one folder that the next start removes", left)
	}
}
