// Package reconcile is the control loop. It runs on the leader and launches, repairs and removes machines until every pool
// matches its specification.
//
// [Loop] lists the providers' instances, lets a [planner.Tracker] plan what has changed, executes the actions and commits their results.
//
// Invariants, each with a test:
//   - Intent first: a machine's record and launch request are committed before the provider is called, and the call is repeated
//     until its outcome is committed. After a crash at any point, the next leader adopts the instance.
//   - A slot has one holder and at most one replacement, and its name moves in one log entry. If the two cannot overlap, the next
//     machine is created once the holder is gone: absent from a complete list that started after the last possible launch.
//   - Another choice is tried only after a definite refusal, and only if nothing shows that the machine exists. Duplicates that
//     arise anyway are pruned to one recorded instance before the machine is ready.
//   - An error, a partial list, another account or an unreachable owner means unknown, and the loop does not act on what is unknown.
//   - Repairs and rollouts together stay within maxUnavailable, and extra machines within maxSurge. Machines that the provider will
//     reclaim always get replacements, at least one at a time.
//   - A reboot is committed first, then requested until its deadline. No boot is ended twice, and one machine of a pool reboots at
//     a time. A machine that fails to reboot is degraded and not asked again.
//   - In a pool with spec.jobs, a machine drains until it is seen idle, unless it is lost, deleted or past jobs.finishWithin.
//   - A pool's firewall group is in place before its first machine is launched, and outlives its last one.
//   - A plan has exactly the actions of one over all machines, and there is none while nothing changes in a healthy cluster.
//   - Whatever deletes, interrupts or spends from a budget starts only from a fresh plan. Other actions that are over a concurrency
//     limit wait in a queue, for five seconds after the plan at most, and only while the records of their pool and machine stay
//     as they were.
//   - A provider's budget of calls spaces its lists and firewall checks, and limits its calls in flight. However old a list is, a
//     machine is failed or replaced as stopped only by a recent one.
//   - Leadership is verified before every call that changes something at a provider, under a deadline that started earlier. So no
//     call of a deposed leader takes effect more than [planner.LaunchTimeout] after the new leader's first decision.
package reconcile

//test:run ci
