package times

import "time"

const (
	// ChoreInterval is the least time between two runs of a Chore.
	ChoreInterval = time.Minute
	// choreIntervalFactor is the minimum ratio of a Chore's interval to its duration, so that it uses at most 0.5 % of a core.
	choreIntervalFactor = 200
)

// Chore rate-limits periodic work whose cost grows with the cluster: the longer the work takes, the less often it runs. The zero value
// is ready to use.
type Chore struct{ next time.Time }

// Do runs work if it is due, and reports whether it ran. The first run is due [ChoreInterval] after the first call.
func (c *Chore) Do(work func()) bool {
	began := time.Now()
	if c.next.IsZero() {
		c.next = began.Add(ChoreInterval)
	}
	if began.Before(c.next) {
		return false
	}
	work()
	c.next = began.Add(max(ChoreInterval, choreIntervalFactor*time.Since(began)))
	return true
}
