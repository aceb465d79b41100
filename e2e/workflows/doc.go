// Package workflows tests workflow runs: the built-in workflows, approvals, output, holds, processes that are killed during a run, and the
// integration with Rundeck.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package workflows

//test:run booted
