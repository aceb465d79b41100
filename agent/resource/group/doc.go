// Package group creates and removes the pool's groups.
//
// The GID of an existing group is never changed, because files refer to it; a mismatch is an error. A group that the agent
// created is removed once it is no longer listed and neither an account nor a package uses it. A placeholder then holds its GID.
// GID 0 is never removed.
package group
