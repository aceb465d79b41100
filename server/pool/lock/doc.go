// Package lock makes the package locks of pools: it has a machine resolve the packages, checks the result, and stores it.
//
// No machine can supply code to another. A file enters a lock only if its digest is in a list of packages, that list's digest is in a
// Release file of one of the pool's suites, and that file is signed with a key from the manifest or with one of the distribution's, whose
// fingerprints are part of this program. The index that machines install from is built from those lists alone. Dates are not checked,
// because a lock must outlive its evidence; apt checks them on the machine that resolves.
//
// Every lock carries all of its evidence, so another cluster can repeat the checks. A lock is committed only once a majority of the
// servers has its files.
package lock
