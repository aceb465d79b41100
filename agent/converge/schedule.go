package converge

import (
	"errors"
	"time"
)

const (
	// settleTime delays a check after an event, so that a burst, such as an editor's save, causes only one.
	settleTime = 100 * time.Millisecond
	// firstRetry and lastRetry bound the back-off of a failed resource.
	firstRetry = time.Second
	lastRetry  = time.Minute
	// pendingRetry is the interval at which a resource that waits for another machine is checked.
	pendingRetry = 500 * time.Millisecond
	// After relapses repairs, each within relapseWindow of the last, checks are delayed by slowFirst, doubling up to slowLast. That
	// paces the starts of a service that keeps crashing.
	relapseWindow = 30 * time.Second
	relapses      = 5
	slowFirst     = time.Second
	slowLast      = time.Minute
	// After stormSize bursts of events less than calm apart, a resource is checked only every stormPace.
	stormSize = 20
	stormPace = 2 * time.Second
	calm      = 5 * time.Second
)

// schedule says when each resource of a plan is due. It only decides; its owner holds a lock.
type schedule struct {
	places []place
	// full is the time of the next full check, and missed that of the last one caused by lost events.
	full, missed time.Time
}

// place is the schedule of one resource. Zero times mean never.
type place struct {
	// touched is the time of the latest event that no check has covered, and due the time of that check.
	touched, due time.Time
	// heard is the time of the latest event.
	heard time.Time
	// retry is the time of the next attempt after a failure, and wait the current back-off.
	retry time.Time
	wait  time.Duration
	// repaired is the time of the last repair, strikes the number of repairs in a row, and slow the resulting delay.
	repaired time.Time
	strikes  int
	slow     time.Duration
	// storm counts consecutive bursts of events.
	storm int
}

// touch notes an event.
func (s *schedule) touch(i int, now time.Time) {
	p := &s.places[i]
	if p.touched.IsZero() {
		if now.Sub(p.heard) > calm {
			p.storm = 0
		}
		p.due = now.Add(settleTime)
		if p.storm++; p.storm > stormSize {
			p.due = now.Add(stormPace)
		}
	}
	p.touched, p.heard = now, now
}

// lost brings the full check forward because events may have been missed, at most once per calm period.
func (s *schedule) lost(now time.Time) {
	soon := now.Add(settleTime)
	if pace := s.missed.Add(calm); pace.After(soon) {
		soon = pace
	}
	if soon.Before(s.full) {
		s.full, s.missed = soon, soon
	}
}

// at returns when the resource is due, ignoring full checks.
func (p *place) at() time.Time {
	// Events do not shorten the back-off, because the failed attempts may cause them.
	if p.touched.IsZero() || !p.retry.IsZero() {
		return p.retry
	}
	if slow := p.repaired.Add(p.slow); p.slow > 0 && slow.After(p.due) {
		return slow
	}
	return p.due
}

// next returns the time of the next check.
func (s *schedule) next() time.Time {
	next := s.full
	for i := range s.places {
		if at := s.places[i].at(); !at.IsZero() && at.Before(next) {
			next = at
		}
	}
	return next
}

// pick returns the resources that are due, or nil. A failed resource keeps its back-off even in a full check.
func (s *schedule) pick(now time.Time) []bool {
	full := !now.Before(s.full)
	var picked []bool
	for i := range s.places {
		p := &s.places[i]
		at := p.at()
		due := !at.IsZero() && !now.Before(at)
		inFull := full && p.retry.IsZero()
		if !due && !inFull {
			continue
		}
		if picked == nil {
			picked = make([]bool, len(s.places))
		}
		picked[i] = true
	}
	return picked
}

// clearEvents clears the pending events of a resource whose check is starting.
func (s *schedule) clearEvents(i int) {
	s.places[i].touched = time.Time{}
}

// reschedule schedules a resource according to its outcome. A blocked resource gets no retry; it is checked when it is unblocked.
func (s *schedule) reschedule(i int, o *Outcome, blocked bool, now time.Time) {
	p := &s.places[i]
	// Nothing was attempted, so there is nothing to back off from, and the next event may show that it matches.
	leftAlone := errors.Is(o.Err, ErrAudit) || errors.Is(o.Err, ErrHeld) || contested(o.Err) && o.Diff != "" && !o.Changed
	switch {
	case blocked:
		p.touched, p.retry, p.wait = time.Time{}, time.Time{}, 0
	case leftAlone, o.TakenBack():
		p.retry, p.wait = time.Time{}, 0
	case errors.Is(o.Err, ErrPending):
		p.retry, p.wait = now.Add(pendingRetry), 0
	case o.Err != nil:
		p.wait = min(max(2*p.wait, firstRetry), lastRetry)
		p.retry = now.Add(p.wait)
	default:
		p.retry, p.wait = time.Time{}, 0
	}
	if !o.Changed || !o.Drift {
		return
	}
	if now.Sub(p.repaired) > relapseWindow+2*p.slow {
		p.strikes, p.slow = 0, 0
	}
	p.repaired = now
	if p.strikes++; p.strikes >= relapses {
		p.slow = min(max(2*p.slow, slowFirst), slowLast)
	}
}
