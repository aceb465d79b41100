// Package sim is an in-memory cloud for scale and fault tests. It runs no real workloads.
//
// A [Cloud] simulates one account: an API with token buckets, latency and eventual consistency, capacity and quotas, machine types with
// varying prices, reclaimable spot capacity, and firewall groups. It fails as real clouds do: calls fail before they take effect or
// lose their response afterwards, lists are stale, and callers are throttled. All randomness comes from its seed. A call's outcome
// depends only on the seed, the operation, the machine and the number of earlier such calls, so runs are repeatable regardless of
// scheduling. The zero Cloud has no latency, limits or faults.
//
// A [Provider] uses a Cloud as a real provider would, through individual API calls that each wait for the account's rate limiter. This
// package does not depend on the agent, so the callback Config.Boot starts the machines. Without it, machines are only listed.
package sim
