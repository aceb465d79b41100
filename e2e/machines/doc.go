// Package machines tests the lifecycle of pools and machines, and the assumptions that a manifest makes about them, on the providers local,
// qemu and libvirt and on several releases of Debian.
//
// These are end-to-end tests, built on e2e/harness. e2e/doc.go says how to run them.
package machines

//test:run booted first
