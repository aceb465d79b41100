package poolview

// Budget is a pool's disruption budget, which limits how many of its machines Provisionr takes out of service. It covers rollouts,
// reboots, workflows, hand-overs to a replacement, and repairs. A machine's permission to interrupt its services is called its turn.
//
// A working machine is interrupted only while fewer than Max slots are out of service, for whatever reason. Repairing a slot that is
// already out of service is exempt, because an outage would otherwise block its own repair. But a repair can go wrong, so at most Max
// repairs run at a time.
//
// Example 1: a rollout during a failure. Eight machines, so Max is 2.
//
//	web-1  has its turn          out
//	web-2  fails its check       out
//	web-3  to web-8 ready        they wait to restart
//
// Out is 2, and no other machine gets a turn. When web-1 is proven and its turn ends, Out is 1, and web-3 gets one. The rollout goes
// on one machine at a time instead of two, and six machines always serve.
//
// Example 2: a correction while the pool grows. Three machines become five, and Max is 1.
//
//	db-1, db-2  in a crash loop  out
//	db-3        ready            it waits to restart
//	db-4, db-5  booting          not out: nothing depends on them yet
//
// Out is 2, so db-3 is left alone. db-1 gets a turn for the correction all the same, because Repairing is 0. db-2 follows as soon as
// db-1 is ready, and db-3 when both turns have ended. With rollout.membersAtOnce, db-4 would count as out until it is ready.
type Budget struct {
	// Max is safety.maxUnavailable.
	Max int
	// Out counts the slots that are [Slot.OutOfService].
	Out int
	// Repairing counts the machines that do not work and have a turn, and Replacing the slots whose machine is being exchanged.
	Repairing, Replacing int
	// Unbalanced counts the slots that are out of service only because a load balancer does not consider them healthy.
	Unbalanced int
}

// Add counts a slot.
func (b *Budget) Add(s Slot) { b.count(s, 1) }

// Remove reverses Add.
func (b *Budget) Remove(s Slot) { b.count(s, -1) }

func (b *Budget) count(s Slot, n int) {
	b.Out += countIf(s.OutOfService(), n)
	b.Repairing += countIf(s.repairing(), n)
	b.Replacing += countIf(s.Member && s.Replacing, n)
	b.Unbalanced += countIf(s.Member && s.Unbalanced != nil && !s.disturbed(), n)
}

func countIf(condition bool, n int) int {
	if condition {
		return n
	}
	return 0
}

// For returns the budget that applies to interrupting a slot. If a load balancer rejects the slot's machine, other rejected machines
// are not counted, because a wrong health check could otherwise never be corrected.
func (b Budget) For(s Slot) Budget {
	b.Out -= countIf(s.Unbalanced != nil, b.Unbalanced)
	return b
}

// MayInterrupt reports whether one more machine that works may be interrupted.
func (b Budget) MayInterrupt() bool { return b.Out < b.Max }

// MayHandOver reports whether a replacement may take over the slot of a working machine. The slot is out of service only until the
// replacement has proven its new name, so this is allowed even if Max is 0.
func (b Budget) MayHandOver() bool { return b.Out < max(1, b.Max) }

// MayRepair reports whether one more broken machine may have a turn. One repair at a time is allowed even if Max is 0.
func (b Budget) MayRepair() bool { return b.Repairing < max(1, b.Max) }

// MayReplace reports whether one more lost machine may be deleted.
func (b Budget) MayReplace() bool { return b.Replacing < b.Max }
