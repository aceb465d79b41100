// Package rollouts tests how a change reaches a running pool: waves, restarts and reloads under load, the halting of a bad change, and
// moves to another provider. It also tests the demo, whose ZooKeeper ensemble must stay in service during changes.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package rollouts

//test:run booted first
