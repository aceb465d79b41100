// Package planner decides what the control loop does next.
//
// [Plan] is a pure function from a [View] (committed state, provider lists, connected agents) to actions: no I/O, no clock. What a
// leader keeps in [Memory] only lets it act sooner, so a new leader can start without it.
//
// The loop plans through a [Tracker], which yields the same actions as Plan and looks only at what has changed. Whoever makes a
// decision read something new must tell the Tracker when that changes; [Tracker.Audit] shows in every test whether it was told.
//
// A slot is a numbered place in a pool, such as web-2. Its holder is the machine that has the slot's name. A replacement is a
// replacement that is launched while the holder still runs. An orphan is an instance without a machine record.
//
// Package reconcile executes the actions, and states the invariants that both keep.
package planner
