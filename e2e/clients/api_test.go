//go:build machine

package clients

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestAPIManual runs the curl commands of docs/how-to/tools/api.md against a server with simulated machines.
func TestAPIManual(t *testing.T) {
	t.Parallel()
	d := harness.StartServers(t, "", 1)
	d.CLI("apply", "--yes", "-f", d.WriteManifest(strings.ReplaceAll(harness.SimulatedLocalManifest, "127.94.1.", "127.94.45.")))
	d.FollowPage(t, "how-to/tools/api.md", strings.NewReplacer("s1.example.com:7443", d.APIAddress(1), "curl -K", "curl --noproxy '*' -K"))
}
