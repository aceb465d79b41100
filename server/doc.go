// Package server runs one cluster member. It is the composition root: it connects the components and leaves their logic to them.
//
// A member's data directory holds identity/ (key, certificate, sealing key, member identity), raft/ (log and snapshots) and the
// providers' local data. [New] prepares a member that creates a cluster, joins one, or restarts in one; [Server.Run] serves until its
// context ends.
package server
