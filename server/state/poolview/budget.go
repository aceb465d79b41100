package poolview

// Budget limits how much of a pool Provisionr takes away. Rollouts, reboots, workflows, hand-overs and repairs all spend from it.
//
// There is one rule: a machine that works is interrupted only while fewer than Max slots are out of service, whatever the reason
// that they are. Mending a slot that is out already costs nothing more, so it does not wait for that: otherwise an outage would block
// its own repair. But a mend can go wrong, so only Max of them run at a time.
//
// Example 1: a rollout beside a failure. Eight machines, so Max is 2.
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
	// Unbalanced counts the slots that are out only in the eyes of a load balancer.
	Unbalanced int
}

// Add counts a slot.
func (b *Budget) Add(s Slot) { b.count(s, 1) }

// Remove takes back what Add counted.
func (b *Budget) Remove(s Slot) { b.count(s, -1) }

func (b *Budget) count(s Slot, n int) {
	b.Out += when(s.OutOfService(), n)
	b.Repairing += when(s.repairing(), n)
	b.Replacing += when(s.Member && s.Replacing, n)
	b.Unbalanced += when(s.Member && s.Unbalanced != nil && !s.disturbed(), n)
}

func when(condition bool, n int) int {
	if condition {
		return n
	}
	return 0
}

// For returns the budget that applies to interrupting a slot. A machine that a load balancer rejects does not wait for others like it,
// or a wrong health check could never be corrected.
func (b Budget) For(s Slot) Budget {
	b.Out -= when(s.Unbalanced != nil, b.Unbalanced)
	return b
}

// MayInterrupt reports whether one more machine that works may be interrupted.
func (b Budget) MayInterrupt() bool { return b.Out < b.Max }

// MayHandOver reports whether a replacement may take over from a machine that works. The slot is out only until the name is
// proven, so this is allowed even if Max is 0.
func (b Budget) MayHandOver() bool { return b.Out < max(1, b.Max) }

// MayRepair reports whether one more machine that does not work may have a turn. One always may.
func (b Budget) MayRepair() bool { return b.Repairing < max(1, b.Max) }

// MayReplace reports whether one more lost machine may be deleted.
func (b Budget) MayReplace() bool { return b.Replacing < b.Max }
