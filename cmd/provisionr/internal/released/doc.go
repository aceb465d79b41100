// Package released records the public interface of each release. Its tests fail if any part of one is removed.
//
// Each release has a folder in testdata:
//
//	surface.txt      messages, calls, REST routes, exported Go names, commands, flags, defaults of manifests: a thing a line, its
//	                 parts below it
//	manifests.txtar  manifests that it took
//	cluster.txtar    the disks of a server and of a machine's agent after what testdata/history has, and what the command line
//	                 printed then
//
// Record a release once, from its own source tree, and never edit the result:
//
//	go test ./cmd/provisionr/internal/released -record NAME
//
// From then on the tests cover that release's additions. A recording stays usable until its cluster's certificate authority
// expires, after ten years.
package released
