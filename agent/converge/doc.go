// Package converge brings a machine to its desired state and keeps it there.
//
// A [Runner] takes the resources of one desired state and sorts them by their declared dependencies. It checks each
// resource, applies it if it differs, and checks it again. It guarantees:
//
//   - The order is a stable topological sort: of the resources that could come next, the one listed first does.
//     A resource that is about to be applied may have others go first ([Following]).
//   - A failed resource blocks only changes to resources that depend on it, directly or indirectly, and never those that
//     protect the machine ([Protecting]). A dependent resource that already matches is not reported as failed.
//   - While the machine waits for its turn, changes that would interrupt a running service are deferred ([Interrupting]).
//     That is not a failure, and it blocks only resources that would go into service with the change ([Newcomer]).
//   - While the runner is suspended, it only checks. What was done meanwhile never makes a resource contested.
//   - A change that is refused ([Vetted]) fails without waiting for a turn. It does not keep a service that is down from starting again.
//   - While new software cannot be fetched ([Fetching]), the old stays ([Retiring]), and a service that is down is started on it
//     ([Resumable]).
//   - A run on a converged machine applies nothing and reports no change.
//   - A failed resource is retried after 1 s, doubling up to 60 s. All resources are checked about once a minute, and
//     immediately when the desired state changes.
//   - A repair that is undone again and again fails as contested, and is not repeated, unless the machine depends on it for its
//     safety, its connections or its services. The failure ends by itself.
//   - Runs never overlap, and each run uses one desired state.
//
// Below it, package watch raises the events that reveal drift, vitals follows units over time, and confirm undoes a change that cuts
// the machine off.
package converge
