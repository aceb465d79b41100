// Package cluster makes a server a member of its cluster and keeps it one: identity, joining, admission, the cluster's keys, and recovery.
//
// A [Member] is opened, started and maintained, in that order. [OpenOffline] and [Restore] repair a cluster while the member is stopped.
// The package owns the lock, identity/ (key, certificate, sealing key, known servers) and raft/ of the data directory.
//
// Invariants:
//   - Writing identity/member.json is the last step of joining or creating a cluster. Only the log of an unfinished creation is deleted.
//   - Servers trust each other by key, so expiry alone locks none out. A removed server is rejected, stops and does not start again.
//   - Of two clusters with one ID, the one with the later confirmed takeover goes on, and the other's servers stop: see [Fence].
//   - The loops act on the current state, not on events, so work that a crash interrupted is finished later.
//   - Exactly the members can decrypt the data key. No CA is retired while a server may not know its successor.
//
// With its subpackages it forms the layer (or "room") for the servers themselves: membership, Raft, the commands that change the state,
// certificates, backups of the state, and the providers that each runs.
//
// May import the rooms: provider, state, network, machine.
package cluster

//test:run race
