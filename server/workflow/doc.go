// Package workflow executes workflow runs and fires their triggers. docs/reference/workflows.md describes the behaviour that users see.
//
// A run is a record in the replicated state. The planner (plan.go, wave.go, machine.go, approval.go) is a pure function. Its inputs are
// that record, the state, the time and the results of finished operations. Its outputs are the next update of the record and the
// operations that should be running. The leader's [Loop] commits the update and executes the operations, so a new leader continues at
// the same step.
//
// [state.MayAnswer] decides who may approve.
//
// Invariants:
//
//   - An operation is derived only from the committed record, and has the same ID under every leader. Receivers deduplicate by that ID.
//     If they cannot, or if a result is lost, the run pauses instead of repeating the operation.
//
//   - A machine executes a step only during its turn (package rollout's permission to interrupt it), and for one run at a time.
//     [state.InTurns] decides on the exceptions, from the run's own record, so a run keeps its behaviour across an upgrade.
//
//   - The preview that approvers see (draft.go) is rendered by the same functions that later execute the steps. If an approved step
//     would have other effects than its preview showed, it needs a new approval (approval_binding.go).
//
//   - A run changes pools with the lower of two roles: the workflow's role and the current role of the user who started the run.
//
//   - If that user loses the permission to run the workflow, the run starts no further work (starter.go). An approval is valid only
//     while the approver is still allowed to give it (approval_renewal.go).
//
//   - A run is confined to the scopes (the permitted pools) of its starter and of its workflow (scope.go). A workflow applied by a user
//     who only owns certain pools always has a scope.
//
// This package and its subpackages form a room (a layer of the server), which is responsible for workflow runs, their triggers and
// their output.
//
// May import the rooms: state, machine, pool, plan.
package workflow

//test:run race
