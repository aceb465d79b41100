//go:build machine && long

package e2e

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/version"
)

// TestGoInstall installs the server alone from the checkout's git repository. It must build its own agent and boot a machine,
// and its console must do without the bundled editor.
func TestGoInstall(t *testing.T) {
	const module = "github.com/provisionr/provisionr"
	bin := t.TempDir()
	for key, value := range map[string]string{
		"GOBIN": bin, "GOPRIVATE": module, "GOCACHE": output(t, "go", "env", "GOCACHE"), "XDG_CACHE_HOME": t.TempDir(),
		"GIT_ALLOW_PROTOCOL": "file", "GIT_CONFIG_COUNT": "1",
		"GIT_CONFIG_KEY_0": "url.file://" + repo + ".insteadOf", "GIT_CONFIG_VALUE_0": "https://" + module,
	} {
		t.Setenv(key, value)
	}
	output(t, "go", "install", module+"/cmd/provisionr@"+output(t, "git", "rev-parse", "HEAD"))
	d := startInstalled(t, bin+"/provisionr")
	if log := d.log(); !strings.Contains(log, "building provisionr-agent v") {
		t.Errorf("the server logged\n%s", log)
	}
	d.pv("apply", "--yes", "-f", d.manifest(debianPool("12")))
	d.pv("wait", "machines", "--for", "status.agent.version="+version.Version, "--timeout", "1m")
	d.drainQuickly()
	d.browse(t, "", "--project", "installed")
}
