// Package why explains in words why a machine exists and how it reached its current state.
//
// An explanation is a pure function of one snapshot. Events and revisions expire, so the essential steps fall back to the
// machine's own record. Viewers may read explanations: they contain no console output and no output of workflow tasks.
package why
