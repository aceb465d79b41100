// Package health tests that a cluster reports the true state of its machines: proofs, health checks and DNS names, also when an agent is
// silent, a machine is switched off or an outside service is down.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package health

//test:run booted first
