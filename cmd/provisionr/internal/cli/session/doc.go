// Package session is what every command runs in: the global flags, the connection to the chosen context, questions to the user,
// interrupts and exit codes.
package session
