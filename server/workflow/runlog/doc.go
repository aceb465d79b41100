// Package runlog keeps and serves the output of workflow commands, which stays out of the Raft log.
//
// A command's log has the ID of its task. The agent writes it, and any server reads it from there while the command runs. When the
// command ends, the leader copies the log into its data directory, so that it outlives the machine. A reader tries this server's copy,
// then those of the other servers, then the agent. Offsets are the same in all of them (package tasklog).
//
// Invariants:
//   - The IDs that are read come from a run's record, never from a client.
//   - A copy appears whole or not at all, and a copy that fails neither fails a run nor delays it by more than keepWithin.
//   - Output that cannot be had is announced, with the reason.
//   - Readers occupy at most three of an agent's concurrent requests per server, however many they are.
package runlog
