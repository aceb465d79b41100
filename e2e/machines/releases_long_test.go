//go:build machine && long

package machines

import (
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/server/provider/host/archive"
	"github.com/provisionr/provisionr/server/provider/host/rootfs"
	"github.com/provisionr/provisionr/server/provider/qemu/image"
)

// These directories cache the containers' root file systems and the virtual machines' disk images.
const (
	rootFileSystems = harness.HostCache + "/rootfs"
	images          = harness.HostCache + "/qemu"
)

// TestReleases repeats this package's main tests on the oldest and the newest supported release of Debian. The other tests use Debian
// 12 by default.
func TestReleases(t *testing.T) {
	for _, r := range []rootfs.Release{rootfs.Releases()[2], rootfs.Releases()[0]} {
		t.Run(r.Number, func(t *testing.T) {
			debian := harness.DebianRelease{Number: r.Number, Codename: r.Codename}
			// The subtests "files" and "image" fill the caches, because building them takes longer than the other subtests wait for a
			// machine.
			t.Run("files", func(t *testing.T) {
				if _, err := archive.Open(archive.Config{}).Build(t.Context(), rootFileSystems, rootfs.Container(r)); err != nil {
					t.Fatal(err)
				}
			})
			t.Run("assumptions", func(t *testing.T) {
				d := harness.StartCluster(t)
				d.Debian = debian
				testAssumptions(t, d)
			})
			t.Run("pool", func(t *testing.T) {
				d := harness.StartCluster(t)
				d.Debian = debian
				testPoolLifecycle(t, d)
			})
			t.Run("image", func(t *testing.T) {
				if _, err := (&image.Builder{Dir: images, Archive: archive.Open(archive.Config{})}).Ensure(t.Context(), r); err != nil {
					t.Fatal(err)
				}
			})
			t.Run("virtual machine", func(t *testing.T) {
				d := harness.StartCluster(t)
				d.Debian = debian
				testVirtualMachine(t, d)
			})
		})
	}
}
