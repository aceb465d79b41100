// Package confirm implements commit-confirm for changes that could lock a machine out.
//
// A guarded resource is changed only while the agent is connected to a server. The agent first records which ports are
// reachable from outside, saves an undo record and arms a systemd timer as a watchdog, which fires even if the agent dies
// or hangs. It then applies the change and confirms it: a new connection to a server must succeed, and the same ports must
// still be reachable. An unconfirmed change is undone by the agent, by the watchdog or at the agent's next start, whichever
// comes first, and is not retried for a while. Drift from a configuration that was already confirmed is repaired without a
// new confirmation.
//
// Confirmation is a single atomic file write, so a crash at any point leaves a change that is either confirmed or will be
// undone. Undoing is idempotent.
package confirm

//test:run race
