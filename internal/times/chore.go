package times

import "time"

const (
	// ChoreInterval is the least time between two runs of a Chore.
	ChoreInterval = time.Minute
	// choreRest is how many times its own duration a Chore rests, so that it takes at most 0.5 % of a core.
	choreRest = 200
)

// Chore paces work that is repeated from time to time, and whose cost grows with the cluster. The zero value is ready.
type Chore struct{ next time.Time }

// Do runs the work if it is due, which is first the case an interval after the first call. It reports whether it did.
func (c *Chore) Do(work func()) bool {
	began := time.Now()
	if c.next.IsZero() {
		c.next = began.Add(ChoreInterval)
	}
	if began.Before(c.next) {
		return false
	}
	work()
	c.next = began.Add(max(ChoreInterval, choreRest*time.Since(began)))
	return true
}
