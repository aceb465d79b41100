// Package planner decides what the control loop does next.
//
// [Plan] is a pure function from a [View] (committed state, provider lists, connected agents) to actions: no I/O, no clock. What a
// leader keeps in [Memory] only lets it act sooner, so a new leader can start without it.
//
// A slot is a numbered place in a pool, such as web-2. Its holder is the machine that has the slot's name. An heir is a
// replacement that is launched while the holder still runs. An orphan is an instance without a machine record.
//
// Package reconcile executes the actions, and states the invariants that both keep.
package planner
