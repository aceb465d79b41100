// Package findings arranges what the API reports about a pool for people. It is pure.
//
// The CLI, the console, the metrics and the OpenTofu provider all use it, so that they count and word alike. It judges no machine:
// phases, failures and missing proofs come from the servers. Where older servers lack a field, it reads the one that they fill.
//
// Texts may come from machines. Callers escape them for their medium.
package findings
