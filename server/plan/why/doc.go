// Package why produces explanations for users: why a machine exists, how it reached its current state, and what a rollout is waiting
// for.
//
// An explanation is a pure function of one snapshot and the time. Events and revisions expire, so the essential steps fall back to the
// machine's own record. Users with the viewer role may read explanations, which therefore contain no console output and no output of
// workflow tasks.
package why
