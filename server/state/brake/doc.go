// Package brake says when the servers may touch a machine. A brake is a hold, a pause, a halt, a closed maintenance window or the recovery
// after a restore. One table lists every [Action] with the brakes that stop it, and [Set.Against] is the only reader of that table:
//
//	if brakes := brake.On(snapshot, pool, machine).Against(brake.Restart); brakes != 0 {
//		return brakes.Explain(snapshot, pool, machine)
//	}
//
// A caller decides which action it is about to take, but never which brakes count. An exception is an action of its own.
//
// The state machine asks too, because a brake may have been applied since the leader planned. So a change of a row that it reads needs a
// rule in package replay. `make generate` writes the table to docs/reference/brakes.md.
package brake
