// Package backup saves and restores a slot's data with the program restic. docs/how-to/pools/back-up.md describes what users see.
//
// A timer or a workflow runs the agent's program with a verb of [Job.Do]. The agent itself restores a new machine, and finishes what a
// killed job has left. Slots start apart (job.go), within a time that server/machine/desired sets.
//
// Invariants:
//   - One job runs at a time on a machine.
//   - A snapshot's host is its slot. Its tags name the pool and the pool's UID, and only snapshots with the own UID are ever forgotten.
//   - A restore changes nothing until all of the snapshot is on the machine and verified. It deletes nothing that it has not written.
//   - From its first change until its last, the services start neither at boot nor through the agent.
package backup
