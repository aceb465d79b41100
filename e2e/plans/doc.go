// Package plans tests that what a person approves is what happens. A real server and real agents on a simulated cloud go from one
// generated manifest to the next. Machines, cloud and DNS are observed before and after each, and held against the plan:
//   - Everything that differs was in the plan, and the machines that it said would come and go did.
//   - Everything that was deleted, and every new way into an existing machine, was in its losses.
//
// `go test ./e2e/plans -pairs 1000 -seed N` goes deeper than the test suite does.
package plans
