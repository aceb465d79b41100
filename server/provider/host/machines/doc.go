// Package machines manages the state directory of each machine that runs on the server's own host. [Host] implements the methods that
// the providers of such machines have in common.
//
// The directory is created atomically, containing the launch request, before any other resource of the machine, and is removed last.
// Even after a crash, a machine is therefore listed as long as any of its resources may exist.
package machines
