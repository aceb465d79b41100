// Package server runs one cluster member. It is the composition root: it connects the components and leaves their logic to them.
//
// A member's data directory holds identity/ (key, certificate, sealing key, member identity), raft/ (log and snapshots), audit/ and
// the providers' local data. [Run] creates a cluster, joins one or restarts in one, and serves until its context ends. [OpenOffline]
// and [Restore] repair a cluster while the member is stopped.
package server
