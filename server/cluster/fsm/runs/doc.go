// Package runs is the part of the Raft state machine that handles workflows. It starts and advances their runs, applies user actions
// such as pause and cancel, and maintains the status of their triggers. It never writes a pool, slot or machine.
//
// Like package fsm, it must be deterministic: it may not depend on the clock, randomness, map order or I/O. The texts of events and
// errors are part of the replicated state.
package runs
