// Package resolve chooses the versions for a pool's package lock, and gives the servers the files that they lack.
//
// apt does the choosing, in simulations that start from the previous lock or, without one, from the installed packages. It gets its own
// copy of the sources and of dpkg's status, so a machine can resolve for a generation that it does not have, and no installed package
// changes. Only apt's package lists are shared with the machine.
//
// The servers do not trust the result. They check every file against the signed indexes that are uploaded with it.
package resolve
