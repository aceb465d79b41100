// Package why explains in words why a machine exists, how it reached its current state, and where a rollout stands.
//
// An explanation is a pure function of one snapshot and the time. Events and revisions expire, so the essential steps fall back to
// the machine's own record. Viewers may read explanations: they contain no console output and no output of workflow tasks.
package why
