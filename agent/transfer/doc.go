// Package transfer copies a slot's data from its old machine to the replacement, with rsync(1). The data is the file systems on kept
// disks, and plain paths: directories and files that share a file system with other things.
//
// Both agents act on their desired state alone, so a copy goes on without servers, and resumes after any interruption:
// rsync compares the two trees. The replacement pulls. For each run of rsync it opens a TLS connection on which each side accepts only the
// other's key, and the old machine attaches a single-use rsync daemon that can only read one of the listed paths.
//
// The first pass runs while the services are up. The final one is served only once the old machine has stopped them and has made the
// data read-only, and is done only when the copy is on disk and a comparison of all checksums and attributes finds no difference.
// The first pass compares checksums too. Each machine caches its own, and the final pass reads only the files that may have changed
// since (docs/adr/0035-verify-while-serving.md).
//
// Between the two, the replacement keeps checking that the data fits, and repeats the first pass now and then. If either fails, that pass is
// no longer done, so the services are not stopped.
//
// Owners and ACL entries are matched by name, because system accounts get different numbers on each machine. Numbers without a name stay.
package transfer

//test:run ci
