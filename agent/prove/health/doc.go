// Package health runs the checks that a pool's owner defines: a command succeeds, a port accepts connections, a URL
// responds, or a name resolves.
//
// Commands run as root, without a shell, in a process group that is killed at the timeout. No check uses a proxy. Checks
// run concurrently, and each result keeps only the last line of output.
package health
