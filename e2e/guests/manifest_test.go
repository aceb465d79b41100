//go:build machine

package guests

import (
	"os"
	"regexp"
	"strings"
)

// twoKeptDisks are lines of a pool's spec that add two disks which outlive their machine. No cloud rounds these sizes up. On some
// clouds, /mnt is itself a disk that cloud-init mounts late.
var twoKeptDisks = []string{
	"hardware: {disks: [{sizeGib: 10, keep: true}, {sizeGib: 12, keep: true}]}",
	"filesystems: [{path: /srv/small, disk: 1}, {path: /mnt/large, disk: 2}]",
}

const spotCapacity = "spot: {fallback: true}"

// initManifest returns what `provisionr init` prints for a cloud, with the account's values in the lines that ask for them.
func (c *cluster) initManifest(cloud *runningCloud) string {
	c.t.Helper()
	manifest := c.cli("init", "--provider", cloud.profile.Name, "--out", "-")
	for field, value := range cloud.Account.FillIn {
		line := regexp.MustCompile(`(?m)^ +` + field + `: (.*) # FILL IN`).FindStringSubmatchIndex(manifest)
		if line == nil {
			c.t.Fatalf("no line with the field %q is marked FILL IN:\n%s", field, manifest)
		}
		manifest = manifest[:line[2]] + value + manifest[line[3]:]
	}
	return manifest
}

// withSettings adds lines to the spec of a manifest's last object.
func withSettings(manifest string, settings ...string) string {
	return manifest + "  " + strings.Join(settings, "\n  ") + "\n"
}

// saveManifest writes a manifest, and returns its path.
func (c *cluster) saveManifest(manifest string) string {
	c.t.Helper()
	c.must(os.WriteFile(c.path("app.yaml"), []byte(manifest), 0o600))
	return c.path("app.yaml")
}

// applyToOneMachine applies a manifest whose pool is scaled to one machine, and waits for the rollout.
func (c *cluster) applyToOneMachine(manifest string) {
	c.t.Helper()
	c.cli("apply", "-f", c.saveManifest(manifest), "--set", "app.size=1", "--yes", "--no-wait")
	c.cliWithProgress("wait", "pool/app")
}
