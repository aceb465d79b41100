// Package owners gives the accounts and groups of a new machine the IDs that its manifest and its kept disks expect.
//
// Packages number their accounts as they come, so the IDs differ from machine to machine. Each of the pool's file systems therefore
// carries the IDs of the last machine that used it (record.go). The next machine installs its packages, mounts the disks, and then
// renumbers its own accounts, before any service starts. An account that is in the way gets a free ID (choose.go).
//
// The files on those disks are never changed. There may be millions, and their numbers may also mean something to containers, NFS clients
// or access control lists. Only the files on the machine's own file systems follow their accounts. All of that work is written down
// before it begins, so that it can be repeated after a crash (renumber.go).
//
// A machine that has already served is never renumbered.
package owners
