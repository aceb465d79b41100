//go:build machine

package clients

import (
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// TestManual runs the commands of the manual's pages that need no real machine.
func TestManual(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t, "--no-local")
	d.CLI(append(doctest.Args(t, "how-to/servers/providers.md: apply -f app.yaml --only", "app.yaml",
		d.WriteManifest(harness.SimulatedLocalManifest)), "--yes")...)
	d.CLI(doctest.Args(t, "how-to/servers/upgrade.md: cluster upgrade-check")...)
	// This socket replaces the secondary DNS server in the manual's examples.
	secondary, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer secondary.Close()
	loopback := strings.NewReplacer("192.0.2.53", strconv.Quote(secondary.LocalAddr().String()))
	for _, page := range []string{
		"how-to/servers/providers.md", "reference/templates.md", "how-to/pools/dns.md", "how-to/pools/change.md",
		"how-to/pools/scale.md", "how-to/servers/access.md",
	} {
		t.Run(page, func(t *testing.T) { d.FollowPage(t, page, loopback) })
	}
}

// TestGuideToLocal boots the pool that `provisionr init` writes.
func TestGuideToLocal(t *testing.T) {
	t.Parallel()
	harness.StartCluster(t).FollowPage(t, "reference/providers/local.md", strings.NewReplacer())
}
