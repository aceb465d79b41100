// Package pkgconf says which of a pool's files and downloads configure the package manager. Agents put those in place before
// packages, and servers have them baked into images.
package pkgconf

import (
	"cmp"
	"slices"
	"strings"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// places hold the settings, pins, sources, keys and credentials of apt, dpkg, dnf and rpm.
var places = []string{
	"/etc/apt", "/etc/dpkg", "/usr/share/keyrings",
	"/etc/dnf", "/etc/yum", "/etc/yum.conf", "/etc/yum.repos.d", "/etc/rpm", "/etc/pki/rpm-gpg",
}

// Path reports whether a path configures the package manager. One in a file system or archive of the pool does not count, because
// those need packages themselves.
func Path(name string, pool *agentv1.PoolComponent) bool {
	within := func(dir string) bool { return strings.HasPrefix(name+"/", dir+"/") }
	return slices.ContainsFunc(places, within) &&
		!slices.ContainsFunc(pool.GetFilesystems(), func(f *agentv1.Filesystem) bool { return within(f.Path) }) &&
		!slices.ContainsFunc(pool.GetDownloads(), func(d *agentv1.Download) bool { return d.Extract && within(d.Path) })
}

// Download reports whether a download configures the package manager, as a key does, and needs no package or account.
func Download(d *agentv1.Download, pool *agentv1.PoolComponent) bool {
	return Path(d.Path, pool) && !d.Decompress && cmp.Or(d.Owner, "root") == "root" && cmp.Or(d.Group, "root") == "root"
}

// Readers returns the kinds of resources that run the package manager first.
func Readers() []string { return []string{"repository", "package"} }

// Text returns what the manifest writes into a file, without rendering it.
func Text(f *agentv1.File) string {
	lines := []string{string(f.GetContent()), f.GetTemplate()}
	for _, p := range f.GetParts().GetParts() {
		lines = append(lines, p.Line, p.Block)
	}
	return strings.Join(lines, "\n")
}
