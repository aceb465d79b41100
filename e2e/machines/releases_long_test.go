//go:build machine && long

package machines

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

// What machines of this host are made from.
const (
	rootFileSystems = harness.HostCache + "/rootfs"
	images          = harness.HostCache + "/qemu"
)

// TestReleases has the tests of machines on the releases of Debian that the others do not boot.
func TestReleases(t *testing.T) {
	for _, r := range []rootfs.Release{rootfs.Releases()[2], rootfs.Releases()[0]} {
		t.Run(r.Number, func(t *testing.T) {
			s := harness.DebianRelease{Number: r.Number, Codename: r.Codename}
			// What machines are made from takes minutes, which no test of a machine waits for.
			t.Run("files", func(t *testing.T) {
				if _, err := archive.Open(archive.Config{}).Build(t.Context(), rootFileSystems, rootfs.Container(r)); err != nil {
					t.Fatal(err)
				}
			})
			t.Run("assumptions", func(t *testing.T) {
				d := harness.StartCluster(t)
				d.Debian = s
				testAssumptions(t, d)
			})
			t.Run("pool", func(t *testing.T) {
				d := harness.StartCluster(t)
				d.Debian = s
				testPoolLifecycle(t, d)
			})
			t.Run("image", func(t *testing.T) {
				if _, err := (&image.Builder{Dir: images, Archive: archive.Open(archive.Config{})}).Ensure(t.Context(), r); err != nil {
					t.Fatal(err)
				}
			})
			t.Run("virtual machine", func(t *testing.T) {
				d := harness.StartCluster(t)
				d.Debian = s
				testVirtualMachine(t, d)
			})
		})
	}
}
