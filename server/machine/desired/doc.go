// Package desired compiles the cluster's state into the desired state of one machine. [Compiler.Compile] is the entry point.
//
// A desired state is a set of content-addressed components: the machine's own, its pool's, the membership of the pools that
// it refers to, and its VPN peers. Components that machines share are encoded once. Compiling does no I/O.
//
// The hash of a desired state depends only on the snapshot and the machine id, so all members agree on whether a machine has
// converged. It leaves out what requires no work of the machine: which peers are ready, their secondary addresses, the
// members that it neither reads nor probes, and the helper programs of this build.
// Secrets appear by name and revision, never by value.
//
// What is compiled is kept from one snapshot to the next, so [Compiler.Changes] must know every row that compiling reads.
// [Compiler.Check] finds what it has missed.
package desired
