// Package stub is the machine's DNS stub resolver, on 127.0.0.62 port 53, UDP and TCP.
//
// It answers forward and reverse queries for its own pool, and for the pools that the desired state refers to, from that
// state alone. It forwards other cluster names to the cluster's DNS servers and caches the answers for use when none is
// reachable. All remaining names go to the machine's original name servers.
//
// At most 256 queries are in flight: up to 192 to servers outside the cluster, and up to 16 for the same question, which
// breaks forwarding loops. The cache holds 1024 answers of at most 4 KiB. An idle stub runs no timers.
package stub
