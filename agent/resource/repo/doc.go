// Package repo manages package sources: the pool's repositories with their keys, and the network's mirrors of the
// distribution's archives.
//
// With apt, a repository is a deb822 source (sources.list(5)) bound to its key by Signed-By, so one archive's key never
// vouches for another. With dnf, it is a .repo file with gpgcheck; metadata is verified too if the repository signs it. A
// key given by URL is verified by SHA-256 before it is written. The agent removes its own sources and keys when they leave
// the manifest. It never touches other sources, and rejects a repository that has the name of one.
//
// If two sources name different keys for one archive, apt refuses to read any source, including security updates. So when
// an existing source already covers a repository's archive, the new source names the same key and lists only what the
// existing one lacks. Before a repository is installed, the package manager reads it in a scratch directory with the
// repository's own key and checks that all sources are compatible. If that fails, nothing changes. apt then reads all
// sources after every change and once a day; the result is the repositories proof.
//
// Mirrors replace URI prefixes in the system's sources and do not affect signing. The originals are backed up and restored
// when the mirrors are removed. A source that someone else edits becomes the new original.
package repo
