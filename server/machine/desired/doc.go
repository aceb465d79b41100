// Package desired compiles the cluster's state into the desired state of one machine. [Compiler.Compile] is the entry point.
//
// A desired state is a set of content-addressed components: the machine's own settings, its pool's settings, the members of the pools
// that it refers to, and its VPN peers. Components that machines share are encoded once. Compiling does no I/O.
//
// The hash of a desired state depends only on the snapshot and the machine ID, so all servers agree on whether a machine has converged.
// The hash omits data that requires no work on the machine: which peers are ready, their secondary addresses, the pool members that the
// machine neither reads nor probes, and the helper programs of this build. Secrets appear by name and revision, never by value.
//
// Compiled results are cached from one snapshot to the next. [Compiler.Changes] invalidates the cache, so it must know every row that
// compiling reads. [Compiler.Check] detects missed invalidations.
package desired
