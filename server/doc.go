// Package server runs one cluster member. It is the composition root: it connects the components and leaves their logic to them.
//
// [Run] starts the member's part in its cluster (package cluster), then the providers, then the agent port, DNS and the API, and the
// control loops once the state has caught up. At the end a leader hands over, the components stop, and the log closes after them.
//
// A member's data directory holds identity/ (key, certificate, sealing key, member identity), raft/ (log and snapshots), audit/ and
// the providers' local data.
package server
