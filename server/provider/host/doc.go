// Package host contains code shared by the providers that run machines on this host: names, ids, seeds and the kinds of errors. Its
// subpackages have the rest:
//
//	files     atomic writes, locks, reading a file's tail
//	process   process identities that survive pid reuse
//	cgroup    cgroup2 directories with limits, and killing their processes
//	machines  a directory for each machine, which appears with its launch request
//	network   bridges with masquerading, a package proxy and a time server on their gateways
//	archive   the Debian archive as this host sees it: its sources, a caching proxy, root file systems from it
//	rootfs    recipes of root file systems, built and cached
//	aptcache  the caching proxy itself
//
// Every resource that a provider creates on the host carries the provider's scope: the name of its nft table and of its cgroup2
// directory, the alias of its links, and its mark as a holder of the host's settings. Two providers never share a scope.
package host
