// Package consensus replicates the log of requests with Raft (hashicorp/raft) and runs the FSM on it.
//
// Writes may begin at any member: [Node.Propose] batches them on the leader, or forwards them to it, and repeats them at
// the next leader when one is lost; request ids make that safe. An acknowledged write is on the disks of a majority.
//
// Reads use the local state. [Node.Sync] first waits for the leader's commit index; with confirmed leadership, that is linearizable.
//
// A restore atomically replaces the state of all members. It keeps the current members and begins a new incarnation (epoch) of the state.
//
// The data directory holds the log (raft-boltdb and a journal), the votes and snapshots: see docs/adr/0001-raft-log-store.md. Each log
// entry has a checksum. A damaged log or snapshot keeps the member from starting. Writes are refused on a nearly full disk, while there is
// still room for votes.
//
// A member's state never goes back while it runs, except by a restore. A member that can no longer trust its log or its state stops.
//
// With a full disk, a single voter keeps leading and serving reads. A member of a larger cluster gives up leadership and refuses requests
// that need new entries.
package consensus

//test:run race
