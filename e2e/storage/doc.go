// Package storage tests that the data on machines survives: backups, restores and restore drills, and kept disks through replacements and
// moves.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package storage

//test:run booted
