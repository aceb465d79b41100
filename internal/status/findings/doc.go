// Package findings summarises and formats the status of a pool, as the API reports it, for display. It does no I/O.
//
// The CLI, the console, the metrics and the OpenTofu provider all use it, so that they show the same counts and messages. It does not
// decide whether a machine is healthy: phases, failures and missing proofs come from the servers.
//
// Texts may come from machines, so callers must escape them for their output format.
package findings
