// Package sim is an in-memory cloud for scale and fault tests. It runs no real workloads.
//
// A [Cloud] is an account: an API with token buckets, latency and eventual consistency, capacity and quotas, machine types with
// varying prices, reclaimable spot capacity, and firewall groups. It breaks as real ones do: calls fail before they act or lose
// their response after, lists are stale, calls come too fast. All randomness comes from its seed. A call's outcome depends only on
// the seed, the operation, the machine and the number of earlier such calls, so runs are repeatable regardless of scheduling. The
// zero Cloud has no latency, limits or faults.
//
// A [Provider] reaches it as providers of real clouds do: by single calls, each of which waits for the account's limiter.
// Config.Boot starts the machines, since this package does not depend on agents; without it they are only listed.
package sim
