//go:build machine

package servers

//test:run long

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/internal/version"
)

// TestGoInstall installs only the server, with `go install` from the checkout's git repository. The server must build its own agent and
// boot a machine, and its console must work without the bundled editor.
func TestGoInstall(t *testing.T) {
	const module = "github.com/provisionr/provisionr"
	bin := t.TempDir()
	for key, value := range map[string]string{
		"GOBIN": bin, "GOPRIVATE": module, "GOCACHE": harness.RunOnHost(t, "go", "env", "GOCACHE"), "XDG_CACHE_HOME": t.TempDir(),
		"GIT_ALLOW_PROTOCOL": "file", "GIT_CONFIG_COUNT": "1",
		"GIT_CONFIG_KEY_0": "url.file://" + harness.RepoRoot + ".insteadOf", "GIT_CONFIG_VALUE_0": "https://" + module,
	} {
		t.Setenv(key, value)
	}
	harness.RunOnHost(t, "go", "install", module+"/cmd/provisionr@"+harness.RunOnHost(t, "git", "rev-parse", "HEAD"))
	d := startInstalled(t, bin+"/provisionr")
	if log := d.LogTail(); !strings.Contains(log, "building provisionr-agent v") {
		t.Errorf("the server's log does not say that it builds the agent:\n%s", log)
	}
	d.CLI("apply", "--yes", "-f", d.WriteManifest(debianPool("12")))
	d.CLI("wait", "machines", "--for", "status.agent.version="+version.Version, "--timeout", "1m")
	d.DrainQuickly()
	d.RunPlaywright(t, "", "--project", "installed")
}
