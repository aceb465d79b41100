package host

import (
	"strings"
	"testing"
)

// Safeguard: Installing a built-in workflow over an adapted one shows the difference and asks.
func TestInstallKeepsAnAdaptedWorkflow(t *testing.T) {
	s := newSite(t)
	s.addServer("s1")
	// Apply two built-in workflows, of which the user has edited rolling-restart.
	builtIn := s.runWithStdin("", "workflow", "install", "--show", "rolling-restart", "retire-machine")
	adapted := strings.Replace(builtIn, "[systemctl, restart,", "[systemctl, reload,", 1)
	s.runWithStdin(adapted, "apply", "--yes", "-f", "-")
	// Installing the unedited workflow needs no confirmation. Installing the edited workflow does, and fails without a terminal.
	s.runWithStdin("", "workflow", "install", "retire-machine")
	if out, err := s.command("workflow", "install", "rolling-restart").CombinedOutput(); err == nil || !strings.Contains(string(out), "reload") {
		t.Errorf("got %v, want the difference and a refusal\n%s", err, out)
	}
	s.runWithStdin(adapted, "plan", "-f", "-") // Fails if anything differs.
	// With --yes, the built-in version replaces the user's.
	s.runWithStdin("", "workflow", "install", "rolling-restart", "--yes")
	s.runWithStdin(builtIn, "plan", "-f", "-")
}
