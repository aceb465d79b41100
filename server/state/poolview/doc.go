// Package poolview is the one view of a pool: what is true of each slot, and how much more of the pool may be taken out of service.
//
// The control loop, the state machine's guard, DNS and the API all read it, and the CLI, console and metrics show what it says. So
// they cannot disagree. It is pure: a function of one snapshot, without a clock.
//
// A [Slot] depends only on its own records, its pool's and the run that has its turn,
// and a [Pool] only sums its slots. When one machine changes, [SlotOf] and
// [Pool.Set] bring a view up to date without looking at the others.
//
// Invariants, each with a test:
//   - [Slot.OutOfService] alone says whether a slot counts against the [Budget].
//   - A view that was updated slot by slot equals one that is made anew.
//   - [Statuses] gives the status of a view that is made anew.
//   - Whether a pool is done is decided only by its [Pool.Conditions], and every wait ends by [Statuses.Verdict].
//   - A proof whose observer is silent is missing, not proven: see [Proofs].
//   - Nothing is decided by the text of a message.
//
// The state machine's guard reads the budget, so a change to what counts needs a feature level.
package poolview
