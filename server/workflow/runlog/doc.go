// Package runlog stores and serves the output of workflow commands, which is not written to the Raft log.
//
// A command's log has the same ID as its task. The agent writes the log, and any server can read it from the agent while the command
// runs. When the command ends, the leader copies the log into its data directory, so that it outlives the machine. A reader tries this
// server's copy, then the other servers' copies, then the agent. Offsets are the same in all of them (see package tasklog).
//
// Invariants:
//
//   - Log IDs are taken from a run's record, never from a client.
//
//   - A copy is written atomically. A failed copy does not fail the run, and delays it by at most keepWithin.
//
//   - If output is unavailable, the reader gets a notice with the reason.
//
//   - Each server has at most three concurrent requests to an agent, regardless of the number of readers.
package runlog
