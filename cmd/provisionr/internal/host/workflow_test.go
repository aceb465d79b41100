package host

import (
	"strings"
	"testing"
)

// Safeguard: Installing a built-in workflow over an adapted one shows the difference and asks.
func TestInstallKeepsAnAdaptedWorkflow(t *testing.T) {
	s := newSite(t)
	s.addServer("s1")
	builtIn := s.run("", "workflow", "install", "--show", "rolling-restart", "retire-machine")
	adapted := strings.Replace(builtIn, "[systemctl, restart,", "[systemctl, reload,", 1)
	s.run(adapted, "apply", "--yes", "-f", "-")
	s.run("", "workflow", "install", "retire-machine")
	if out, err := s.command("workflow", "install", "rolling-restart").CombinedOutput(); err == nil || !strings.Contains(string(out), "reload") {
		t.Errorf("got %v, want the difference and a refusal\n%s", err, out)
	}
	s.run(adapted, "plan", "-f", "-") // Fails if anything differs.
	s.run("", "workflow", "install", "rolling-restart", "--yes")
	s.run(builtIn, "plan", "-f", "-")
}
