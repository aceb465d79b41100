// Package released records what each release stored, and the public interface of the last one. Its tests fail if stored data no longer
// opens whole, or if a part of that interface changes and the newest entry of the changelog does not name it.
//
// Each release has a folder in testdata:
//
//	manifests.txtar  manifests that it accepted
//	cluster.txtar    the data of a server and a simulated agent after living through testdata/history, the state that the server's
//	                 log gave, and the CLI's output for it
//	backup.txtar     a scheduled backup of that cluster, with its key. Version 0.1.0 made none, and has a snapshot and an identity
//	machine.txtar    a booted machine with the pool of testdata/machine: its units, the agent's folders, the files that the agent
//	                 manages and, from 0.4.0 on, a restic repository
//	surface.txt      only in the last release: messages, calls, REST routes, exported Go names, commands, flags and defaults of
//	                 manifests, one per line, with their parts below
//
// Record a release once, from its own source tree and programs, and never edit the result. Then delete the older surface.txt.
//
//	go test ./cmd/provisionr/internal/released -record VERSION
//	tools/released-record backup bin/released/VERSION
//	tools/released-record machine bin/released/VERSION
//
// A recording stays usable until its cluster's certificate authority expires, after ten years.
package released

//test:run ci
