// Package plans tests that a plan, the preview that a user approves, matches what then happens. A real server and real agents on a
// simulated cloud apply a series of random manifests. Machines, cloud and DNS are observed before and after each, and compared with the
// plan:
//
//   - Every difference was in the plan, and machines were created and deleted as it said.
//   - Every deletion, and all new access to an existing machine, was listed among the plan's losses.
//
// `go test ./e2e/plans -pairs 1000 -seed N` runs more cases than the test suite does.
package plans
