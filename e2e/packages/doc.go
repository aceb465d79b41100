// Package packages tests how the Debian packages of a pool are locked, pinned, updated and compared between machines.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package packages

//test:run long booted
