// Package planner decides what the leader's control loop does next.
//
// [Plan] is a pure function from a [View] (committed state, providers' lists of instances, connected agents) to actions. It does no I/O
// and does not read the clock. The observations in [Memory] only let a leader act sooner, so a new leader can start without them.
//
// The loop calls a [Tracker], which returns the same actions as Plan but examines only the slots whose inputs have changed. If you make
// a decision depend on a new input, also make the Tracker notice when that input changes. Tests run [Tracker.Audit] to catch omissions.
//
// A slot is a numbered place in a pool, such as web-2. Its holder is the machine that has the slot's name. A slot's replacement is the
// machine that comes up while the holder still runs, and then takes the name. An orphan is an instance without a machine record.
//
// Start at planPool in pool.go and planMachine in machine.go; most other files implement one behaviour that these two call. The files
// form one package because repairs, rollouts, moves and returns to spot capacity share a pool's disruption budget, so each must see the
// actions that the others have just planned. Independent decisions are in the packages rollout, scaling, replace and poolview.
//
// Package reconcile executes the actions, and documents the invariants of both packages.
package planner
