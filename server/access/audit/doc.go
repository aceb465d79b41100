// Package audit stores a server's audit trail: one record for each API call that changes something or is refused.
//
// The trail is a directory with one file of JSON lines per UTC day. It is separate from the events and from the server's log,
// so neither the number of events nor the log level affects it.
//
// Invariants:
//   - Records are deleted by age only. No volume of later calls pushes out an earlier record.
//   - Each record contains the hash of the one before, across days and restarts; see package auditchain.
//   - Each caller has its own daily quota, so one caller cannot keep another's calls from being recorded.
//   - A record is handed to the kernel before the call returns. It survives a crash of the server, but a power loss may lose
//     the last few seconds.
package audit
