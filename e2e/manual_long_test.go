//go:build machine && long

package e2e

import (
	"strings"
	"testing"
)

// TestGettingStarted follows the walk-through on real machines, and then the pages that use its pool.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	const cleanUp = "provisionr delete pool web"
	d := startDev(t, "10.214.61.0/24", 21243)
	d.followPage(t, "getting-started.md", strings.NewReplacer(cleanUp, ""))
	d.pv("apply", "--yes", "-f", d.manifest("{apiVersion: provisionr/v1, kind: Vpn, metadata: {name: office}, spec: {cidr: 10.90.0.0/16}}"))
	for _, page := range []string{"assumptions.md", "workflows.md"} {
		d.followPage(t, page, strings.NewReplacer())
	}
	d.runLine(t, t.TempDir(), cleanUp)
}
