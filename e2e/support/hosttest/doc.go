// Package hosttest provides test doubles for package host: scripted commands, in-memory units, and a host rooted in a
// temporary directory. All are safe for concurrent use.
package hosttest
