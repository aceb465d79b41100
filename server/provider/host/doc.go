// Package host contains code shared by the providers that run machines on the server's own host: resource names, user id ranges,
// cloud-init seed files and error classification. Its subpackages have the rest:
//
//	files     atomic writes, locks, reading a file's tail
//	process   process identities that survive pid reuse
//	cgroup    cgroup2 directories with limits, and killing their processes
//	machines  a directory for each machine, created atomically with its launch request
//	network   bridges with masquerading, a package proxy and a time server on their gateways
//	archive   the Debian archive as this host sees it: its sources, a caching proxy, root file systems from it
//	rootfs    recipes of root file systems, built and cached
//	aptcache  the caching proxy itself
//
// Every resource that a provider creates on the host is marked with the provider's scope, a name made from the cluster ID and the
// provider's name. The scope names the provider's nft table and cgroup2 directory, is the alias of its network links, and records that
// the provider depends on changed host settings. Two providers never share a scope.
package host
