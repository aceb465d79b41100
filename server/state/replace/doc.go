// Package replace decides whether a slot's machine is replaced, by what, in which order, and what becomes of each of its disks.
//
// [Decide] is the only place where that is decided. The planner times its answer, plan and why word it, desired tells the agents what to
// copy, and the state machine guards it. It is pure: a function of one snapshot and a given time. Only the leader knows that a machine has
// died; the answer says what follows then, too.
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
// If db-1 has died or was scaled away before the move reached it, the answer has a Via: a machine at east that gets the disks, Recovers
// them, and then moves like any other. If its pool was deleted meanwhile, the launch at west is blocked with DataElsewhere.
//
// The state machine reads the decision, so a change to anything but its words needs a feature level.
package replace
