// Package scaling decides the size of pools that have spec.scaling, and reads their demand.
//
// Invariants, each with a test:
//   - The size stays between min and max, and covers every machine that may be running a job.
//   - A pool grows at once. It shrinks only to the largest size that it needed during the last shrinkAfter.
//   - Unknown is not zero: while the demand cannot be read, and before this leader first read it, the pool needs its current size.
package scaling
