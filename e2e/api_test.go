//go:build machine

package e2e

import (
	"strings"
	"testing"
)

// TestAPIManual runs the curl commands of docs/how-to/tools/api.md against a server with simulated machines.
func TestAPIManual(t *testing.T) {
	t.Parallel()
	d := startServers(t, "", 1)
	d.pv("apply", "--yes", "-f", d.manifest(strings.ReplaceAll(simulatedLocal, "127.94.1.", "127.94.45.")))
	d.followPage(t, "how-to/tools/api.md", strings.NewReplacer("s1.example.com:7443", d.api(1), "curl -K", "curl --noproxy '*' -K"))
}
