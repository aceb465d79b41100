// Package user manages the pool's accounts with their groups, home directory, shell, SSH keys and sudo rules.
//
// For a pre-existing account, only what the manifest specifies is changed, and listed keys are added to its own unless they
// are exclusive. An account that the agent creates gets defaults for everything else and only the listed keys. The agent
// records on disk what it created and changed.
//
// Group memberships added by packages or people are preserved. Only a new machine changes the UID of an existing account (package
// owners); later, a mismatch is an error. Changing the home directory creates the new one and leaves the old one intact.
//
// An account that leaves the manifest immediately loses the keys, groups and sudo rules it was given. If the agent created
// it and no service runs as it, it is then removed, with its home directory if that holds only the initial files. A
// pre-existing account gets its original shell, home and primary group back. An account that is listed again gets the UID
// that owns its home directory. Marking an account absent removes it, whoever created it, and keeps its home directory. UID
// 0 is never removed.
//
// Each account's sudo rules are a file in /etc/sudoers.d, validated by visudo first, because one bad file there locks out
// every administrator. Allowed commands match literally; no character is a wildcard.
package user
