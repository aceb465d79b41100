package host

import (
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

// Safeguard: The folder of a server's simulated machines is removed at its next start, and not while it runs.
func TestStartRemovesSimulatedMachinesOfAKilledServer(t *testing.T) {
	s := newSite(t)
	s.addServer("s1")
	// Create one simulated machine. Its files are in a folder inside the server's data directory.
	s.runWithStdin(labWithDisk, "apply", "--yes", "-f", "-")
	if err := removeSimulated(s.path("s1")); !errs.Is(err, errs.Conflict) {
		t.Errorf("while the server runs: got %v, want a refusal", err)
	}
	// A killed server cannot clean up, so the folder stays until the restart.
	s.kill("s1")
	left := globIn(s.path("s1"), simulatedDir, "*")
	s.restartServer("s1", "127.0.0.1")
	s.awaitLog("s1", "serves")
	if len(left) != 1 || exists(left[0]) {
		t.Errorf("the killed server left %q, want one folder that the next start removes", left)
	}
}
