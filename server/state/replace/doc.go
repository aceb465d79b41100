// Package replace decides whether a slot's machine is replaced, by what, in which order, and what becomes of each of its disks.
//
// [Decide] is the only place where that is decided. The planner schedules the decision, packages plan and why explain it to users,
// package desired tells the agents what to copy, and the state machine enforces it. The decision is a pure function of one snapshot and
// a given time. Only the leader knows whether a machine has died, so the decision also covers a machine that needs no replacement yet.
//
// The examples begin with db-1 at east, whose disk 1 is kept and mounted at /data. TestExamples has each of them.
//
//	the pool now has                  cause    order           disk 1
//	another file                      None     DeleteFirst     Reattached, should the machine die
//	a larger disk 1                   None     DeleteFirst     the same, and it is among Growths
//	more CPUs                         Changed  DeleteFirst     Reattached: two machines cannot have it, whatever maxSurge is
//	no keep on disk 1                 None     DeleteFirst     LeftBehind, by whichever machine comes next
//	provider west                     Moved    StopThenRename  Copied
//	west, and /data on kept disk 2    Moved    StopThenRename  Copied: a copy goes by the mount point
//	west, and moveData: drain         Moved    StopThenRename  LeftBehind
//	/data on kept disk 2              Changed                  blocked, Renumbered: a provider attaches by position
//	west, and disk 1 at /srv/data     Moved                    blocked, Remounted: the old machine has no such path to send
//
// If db-1 has died or was scaled away before the move reached it, no machine is left to copy the data from. [Decision.Via] then describes
// a temporary machine at east that attaches the disks, and then moves like any other machine. If the pool was deleted in the meantime, the
// launch at west is blocked with DataElsewhere.
//
// Data that the pool backs up outside kept disks has a [Carrier]. [DataLeftBy] is what the slot records when its machine leaves, and
// [Awaited] what the next machine must therefore hold before its services start.
//
// The state machine uses the decision, so a change to anything but its messages needs a feature level.
package replace
