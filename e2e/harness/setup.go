//go:build machine

package harness

import (
	"fmt"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/porttest"
)

// DrainQuickly speeds up tests that remove machines. A machine that is removed from DNS keeps serving for the records' TTL, so this
// sets the default zone's TTL to one second.
func (c *Cluster) DrainQuickly() {
	const zone = "apiVersion: provisionr/v1\nkind: Zone\nmetadata: {name: default}\nspec: {domain: %s, ttl: 1}\n"
	c.CLI("apply", "-f", c.WriteManifest(fmt.Sprintf(zone, c.Settings()["DOMAIN"])), "--yes")
}

// DisableBaking stops the local provider from building images with a pool's packages preinstalled. Baking is on by default, so each
// caller should say why it turns it off.
func (c *Cluster) DisableBaking() {
	c.T.Helper()
	const provider = "{apiVersion: provisionr/v1, kind: Provider, metadata: {name: local}, spec: {local: {owner: s1}, bake: false}}"
	c.CLI("apply", "-f", c.WriteManifest(provider), "--yes")
}

// AddFarProvider adds a second provider of containers on the first server's host, and a network for it. Both are named "far".
func (c *Cluster) AddFarProvider() {
	c.T.Helper()
	c.CLI("apply", "--yes", "-f", c.WriteManifest(fmt.Sprintf(`apiVersion: provisionr/v1
kind: Provider
metadata: {name: far}
spec: {local: {owner: s1}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: far}
spec: {provider: far, cidr: %s, managed: true}
`, c.SecondSubnet.CIDR())))
}

// AddHostAddress gives this host another IP address until the test ends, and returns it. A server needs such an address if it listens
// before a plugin has created the machines' bridge.
func AddHostAddress(t *testing.T) string {
	link, address := fmt.Sprint("lab", porttest.Reserve(t)), porttest.ReserveSubnet(t).Gateway()
	RunOnHost(t, "ip", "link", "add", link, "up", "type", "bridge")
	t.Cleanup(func() { RunOnHost(t, "ip", "link", "delete", link) })
	RunOnHost(t, "ip", "address", "add", address+"/32", "dev", link)
	return address
}
