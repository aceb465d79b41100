// Package state stores the cluster's state: in-memory tables of immutable rows, read through snapshots.
//
// Only the Raft state machine (FSM) writes, with one transaction for each request in a log entry. An entry's changes become visible
// atomically with [Store.Publish]. A [Snapshot] never changes and is free to take. Rows are shared between all snapshots, so callers
// must not modify them.
//
// To follow changes, call [Store.Watch] first and take the snapshot second. A change between the two closes the channel, so no change
// is missed.
//
// All names within a DNS zone (machine names, pool names, aliases, static records, name servers) share one registry, which is derived
// from the other tables and is not saved in snapshots. A zone's static records are stored in a packed form (see [Records]), and methods
// that return zones omit them unless documented otherwise. History is bounded: see [MaxEvents] and [MaxApplied].
//
// This package and its subpackages form one layer, or "room", of the server. It owns the tables, and the logic on them that the other
// layers share: a pool's status, the decision to replace a machine, feature levels and the encryption of secrets.
//
// May import the rooms: provider.
package state

//test:run race
