// Package session provides what all commands share: the global flags, the connection to the selected context, confirmation prompts, the
// handling of interrupts, and exit codes.
package session
