// Package owners gives the accounts and groups of a new machine the IDs that its manifest and its kept disks expect. A kept disk passes
// from a machine to its replacement.
//
// Packages allocate IDs in the order of installation, so the IDs differ from machine to machine. Each of the pool's file systems
// therefore records the IDs of the last machine that used it (record.go). The next machine installs its packages, mounts the disks, and
// then renumbers its own accounts, before any service starts. An account that occupies a required ID gets a free one (choose.go).
//
// The files on those disks are never changed. There may be millions, and containers, NFS clients or access control lists may depend on
// their numeric IDs. Only the files on the machine's own file systems are changed to the new IDs. The list of changes is saved
// beforehand, so that they can be repeated after a crash (renumber.go).
//
// A machine that has already been in service renumbers only the accounts and groups that it did not have before the present change.
package owners
