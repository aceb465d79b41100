// Package zonekeys manages the lifecycle of DNSSEC keys, and the keys for zone transfers.
//
// The leader creates a zone's first key, which is active immediately. A rollover has three steps, two of them manual because the parent
// zone must be updated: Roll publishes a new key beside the active one; Activate starts signing with it, once it has propagated to all
// resolvers and the parent has its DS record; the leader removes the old key once its signatures have expired from resolver caches (RFC
// 6781 section 4.1.2, RFC 7583). At each step the zone requests the matching DS records from its parent through CDS and CDNSKEY records
// (RFC 7344).
//
// Invariants:
//   - Signing keys depend only on the snapshot, so all servers produce the same signatures.
//   - A signed zone has exactly one active key at every version; the FSM enforces this.
//   - Private keys are sealed in the state, the log and snapshots. Plaintext keys exist only in server memory, never in errors or logs.
//   - A key is retired or removed, and a zone stops being signed, only once the parent's DS records allow it (parent.go).
//   - Signing times advance only by the leader's clock, and only retired keys are removed from a signed zone.
package zonekeys
