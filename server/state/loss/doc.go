// Package loss says what is lost when a machine or disk is deleted, and whether anybody has allowed that.
//
// [Of] derives the loss from the records, and [Loss.Permission] looks up what allows it. A plan words the first, and records a consent for
// each loss that it has named. The state machine deletes nothing without the second, and the planner asks it before it proposes a deletion.
// So a loss that no plan foresaw waits for a person.
//
// For example, a plan for more CPUs says that db-1 and db-2 are replaced. Applying it stores a consent of the kind [Replace] for slots 1
// and 2 with the new generation. If db-3 also turns out to differ from its pool, it keeps running until `provisionr machine replace db-3`.
//
// The package is pure. The state machine reads its answers, so a change to them needs a feature level.
package loss
