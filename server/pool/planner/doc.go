// Package planner decides what the control loop does next.
//
// [Plan] is a pure function from a [View] (committed state, provider lists, connected agents) to actions: no I/O, no clock. What a
// leader keeps in [Memory] only lets it act sooner, so a new leader can start without it.
//
// The loop plans through a [Tracker], which yields the same actions as Plan and looks only at what has changed. Whoever makes a
// decision read something new must tell the Tracker when that changes; [Tracker.Audit] shows in every test whether it was told.
//
// A slot is a numbered place in a pool, such as web-2. Its holder is the machine that has the slot's name. A slot's replacement is the
// machine that comes up while the holder still runs, and then takes the name. An orphan is an instance without a machine record.
//
// Start at planPool in pool.go and planMachine in machine.go; most other files hold one behaviour that those call. They are one package
// because they make one decision: repairs, rollouts, moves and spot returns spend the same budget, and each reads what the others have
// just planned. What can be decided apart is in the packages rollout, scaling, replace and poolview.
//
// Package reconcile executes the actions, and states the invariants that both keep.
package planner
