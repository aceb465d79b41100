// Package user manages the pool's accounts with their groups, home directory, shell, SSH keys and sudo rules.
//
// For a pre-existing account, only what the manifest specifies is changed, and listed keys are added to its own unless they
// are exclusive. An account that the agent creates gets defaults for everything else and only the listed keys. The agent
// records on disk what it created and changed.
//
// Group memberships added by packages or people are preserved. Only the UID of a new account is changed (package
// owners); later, a mismatch is an error. Changing the home directory creates the new one and leaves the old one intact.
//
// A missing account is created only after the packages, one of which may create it (order.go).
//
// An account that leaves the manifest immediately loses the keys, groups and sudo rules it was given. If the agent created
// it and neither a service nor a package needs it, it is then removed, with its home directory if that holds only the initial
// files. A pre-existing account gets its original shell, home and primary group back. Marking an account absent removes it,
// whoever created it, and keeps its home directory. UID 0 is never removed.
//
// A removed account's logins and jobs end, and a placeholder holds its UID until it is listed again (remove.go, ids.go). An open
// session also ends if it would keep a key, a group or a root shell that its account has lost (revoke.go).
//
// Each account's sudo rules are a file in /etc/sudoers.d, validated by visudo first, because one bad file there locks out
// every administrator. Allowed commands match literally; no character is a wildcard.
package user
