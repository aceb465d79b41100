// Package labtest replaces the internet for a test's machines, by serving DNS, NTP and a package mirror. A test can then apply a
// manifest exactly as the manual prints it, without test-only settings.
//
// These services run on the "lab", an extra host on the machines' bridge. It has its own network namespace, so its ports never collide
// with this host's. Nothing is routed from that bridge, so machines cannot reach any outside address. If a package is not cached, the
// test's process fetches it from this host's own apt sources.
//
// It needs Linux and root.
package labtest
