// Package fsm is the Raft state machine, which applies log entries to the state. It is the only writer of the state.
//
// Apply is deterministic: it uses no clock, randomness, map order or I/O. Time, ids and secrets arrive inside the commands, so
// the same log gives the same snapshot bytes on every member. The texts of events and errors are part of that state.
//
// Requests are atomic, with one exception: a second key for a machine is refused and also quarantines the machine. Repeating a
// request id changes nothing and returns the original result.
//
// An entry that does not decode, an unknown command or a feature level that is too high stops the FSM. It reports the error once
// through [FSM.OnFatal] and then applies nothing and takes no snapshots, so that the member can be upgraded and continue where it
// stopped. Invalid commands are refused; they never stop or crash a member.
package fsm
