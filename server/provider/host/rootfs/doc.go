// Package rootfs builds and caches root file systems of Debian. Containers share them read-only, and virtual machine disks are
// built from them.
//
// A root file system is named by the hash of everything that it is made from: the recipe in this package and the host's
// apt sources. It is built in a temporary directory, synced and renamed, so one with its final name is complete. Builds are serialized
// across all processes on the host. A finished root file system is immutable.
package rootfs
