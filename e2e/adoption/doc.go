// Package adoption tests how existing machines are adopted into a pool of the static provider, including servers that are in use, and how
// they leave it.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package adoption

//test:run booted released
