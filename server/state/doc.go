// Package state holds the cluster's state: tables of immutable rows in memory, read through snapshots.
//
// Only the FSM writes, one transaction for each request of a log entry; an entry's changes become visible atomically with
// [Store.Publish]. A [Snapshot] never changes and costs nothing to take. Rows are shared between all snapshots: callers must not modify
// them.
//
// To follow changes, take the channel of [Store.Watch] first, then the snapshot: a change between the two closes the
// channel, so none is missed.
//
// Names within a zone (machine names, pool names, aliases, static records, name servers) are one registry, which is derived
// from the other tables and not part of a stored snapshot. A zone's static records are packed, see [Records]: reads of zones
// leave them out unless they say otherwise. History is bounded: see [MaxEvents] and [MaxApplied].
//
// As a room, with the packages below it, it owns the tables, and what all other rooms derive from them: the view of a pool, the decision
// to replace a machine, feature levels and sealed secrets.
//
// May import the rooms: provider.
package state
