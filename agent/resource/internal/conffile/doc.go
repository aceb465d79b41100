// Package conffile checks and writes regular files: their content, mode and owner, or their absence.
//
// Writes are atomic: a reader sees the old content or the new. Paths are resolved below the host's root as in a chroot. A
// symbolic link in a path is followed only if the agent's user owns it, so other users cannot redirect a write. A symbolic
// link in place of the file itself is replaced.
package conffile
