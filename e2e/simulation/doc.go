// Package simulation tests the whole system in one process and in virtual time: three real servers, a real agent on every machine of
// two simulated clouds, and operators who change and move pools, replace servers and rotate keys through the API.
// Run it with `make simulate`.
//
// A run alternates between storms, in which faults overlap with the operators' changes, and calm, in which everything must converge.
// These invariants hold throughout:
//   - No machine is launched twice, and no machine that nobody disturbed is terminated.
//   - No healthy machine is interrupted while its pool's budget is used up.
//   - While a quorum moves, no two machines serve as one slot, and at most one slot has none.
//   - A slot's name has at most one address, whose PTR record leads back to it.
//   - No command of a workflow runs twice.
//   - No server's state goes back while it runs, and all apply the same requests at the same positions of the log.
//   - Every authority's private key can be decrypted.
//   - No address has two PTR records, and no server's zone serial goes back while it runs.
//
// After each storm each cloud has exactly the machines that were asked for, all run the last acknowledged version, every server has
// their names and no others, no failure or wait is left on record, all workflow runs have ended, and the servers' states are equal byte for byte.
//
// A run with -spot has no storms. It reclaims spot machines instead, and shows that none ends undrained.
//
// Faults can hit any message, any call to the cloud and any fsync of a server or agent. The seed fixes the whole run, including the
// order of goroutines: see docs/adr/0015-deterministic-simulation.md. A failure keeps the logs of all servers and agents.
package simulation

//test:run script
