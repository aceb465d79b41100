// Package machines keeps a directory for each machine of a host's provider, and has what such providers share in [Host].
//
// The directory is created atomically, containing the launch request, before any other resource of the machine, and is removed last.
// Even after a crash, a machine is therefore listed as long as any of its resources may exist.
package machines
