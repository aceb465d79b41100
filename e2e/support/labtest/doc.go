// Package labtest gives a test's machines what the internet would: names, time and a package mirror. A test can then apply a manifest as
// the manual prints it, without settings that only tests have.
//
// The lab is one more host on the machines' bridge, in a network namespace of its own, so its ports never collide with this host's.
// Nothing is routed from that bridge, so no packet of a machine reaches an outside address. Only the test's process fetches the packages
// that the cache lacks, from this host's own apt sources.
//
// It needs Linux and root.
package labtest
