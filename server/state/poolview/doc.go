// Package poolview computes the status of a pool: the state of each slot, and the disruption budget, which says how many more machines
// may be taken out of service.
//
// The control loop, the state machine's budget check, DNS and the API all use this view, and the CLI, console and metrics display it,
// so they cannot disagree. A view is a pure function of one snapshot, and does not read the clock.
//
// A [Slot] depends only on its own records, its pool's, and the workflow run that is working on it. A [Pool] only sums its slots. When
// one machine changes, [SlotOf] and [Pool.Set] therefore update a view without reading the other machines.
//
// Invariants, each with a test:
//
//   - [Slot.OutOfService] alone decides whether a slot counts against the [Budget].
//   - [StandingOf] alone decides which machines are in shared DNS names, member lists and load balancers.
//   - A view that was updated slot by slot equals a view that is computed from scratch.
//   - The [Statuses] cache returns the same status as a view that is computed from scratch.
//   - Only [Pool.Conditions] decides whether a pool is done, and every wait for a pool uses [Statuses.Verdict].
//   - A proof from an unreachable observer is treated as missing: see [Proofs].
//   - No decision depends on the text of a message.
//
// The state machine enforces the budget, so a change to the way it is counted needs a feature level.
package poolview
