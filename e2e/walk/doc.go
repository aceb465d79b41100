// Package walk is a random walk that tests how features interact: an operator uses every command and field that changes a pool,
// while machines die, clouds fail and leaders change.
//
// The API, plans, the state machine, the control loop, desired states, workflows and baking are the product's, in virtual time. Raft, the
// network and the agents are not: a model acts on each machine's desired state, and its service stamps the disks that it has mounted.
// The checks know nothing of how the servers decide. They compare what users are told with what happens to machines and disks:
//
//   - No service starts without its slot's latest kept data, and no machine that has served is deleted, unless a plan or a fault said so.
//   - In a pool with backups, no machine serves without every row that its slot has acknowledged, unless the operator gave them up. If a
//     machine has died or a person has deleted it, the next one has the rows of the latest snapshot.
//   - A protected pool is not deleted, does not shrink and does not expire, until a plan has said that the protection is lifted.
//   - A machine that is switched off, and can be started, is not replaced for that unless its pool says so.
//   - A dead machine of a protected pool is not deleted by repair while its cloud still has it.
//   - What a plan predicts happens, and a command or run reaches each slot once, or names it.
//   - While the clouds answer, no machine is interrupted while a load balancer sends it requests.
//   - After the state is restored from a snapshot, no machine is deleted, doubled or given an older configuration unasked, and no run acts.
//   - Once faults stop, every pool settles, or waits with a true reason and a command that ends the wait.
//
// A seed yields a script, and a script runs deterministically. A failing script is shrunk and printed; save it in testdata to keep it as a test.
package walk
