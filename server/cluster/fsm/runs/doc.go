// Package runs is the part of the state machine that starts, advances and steers the runs of workflows, and keeps the status of their
// triggers. It writes no pool, slot or machine.
//
// The rules of package fsm hold here too: no clock, randomness, map order or I/O, and the texts of events and errors are state.
package runs
