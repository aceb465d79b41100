// Package metrics serves Prometheus metrics and service discovery. docs/reference/metrics.md lists the paths and metrics.
//
// Only API calls are counted as they happen. Everything else is read at each scrape, from this server's state or from the
// machine's agent, so nothing is written to the log and scrapes work without a quorum. The size of /metrics grows with the
// number of pools, not of machines: each machine is a target of its own.
package metrics

//test:run ci
