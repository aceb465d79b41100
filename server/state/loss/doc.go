// Package loss determines which data is lost when a machine or disk is deleted, and whether anybody has permitted the deletion.
//
// [Of] derives the loss from the state, and [Loss.Permission] finds the permission for it. A plan shows each loss to the user, and
// applying the plan records a "consent" to it. The state machine deletes nothing without a permission, and the planner checks for one
// before it proposes a deletion. A loss that no plan predicted therefore waits for an operator.
//
// For example, a plan for more CPUs says that db-1 and db-2 are replaced. Applying it stores a consent of the kind [Replace] for slots
// 1 and 2 with the new generation. If db-3 also turns out to differ from its pool, it keeps running until `provisionr machine replace
// db-3`.
//
// Missing evidence is no permission: a machine that may have the only copy of its pool's data ([HasOnlyCopy]) is not deleted because it is
// silent, stopped or unaccounted for, while its provider still lists it.
//
// The package does no I/O. The state machine uses its results, so a change to them needs a feature level.
package loss
