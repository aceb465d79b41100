package schedule

import "time"

// wallClock returns what a clock in t's zone shows at t, as a time in UTC, where every day has 24 hours.
func wallClock(t time.Time) time.Time {
	_, offset := t.Zone()
	return t.UTC().Add(time.Duration(offset) * time.Second)
}

// Day returns the midnight of t's date on a wall clock, for [When].
func Day(t time.Time) time.Time { return wallClock(t).Truncate(24 * time.Hour) }

// When returns the first instant at which the clocks in zone show a wall time, which is given as UTC. If the clocks skip that time, it
// returns the end of the gap. time.Date does not guarantee either behaviour.
func When(wall time.Time, zone *time.Location) time.Time {
	for t := wall.Add(-24 * time.Hour).In(zone); ; {
		_, ends := offsetBounds(t)
		if at := t.Add(max(0, wall.Sub(wallClock(t)))); ends.IsZero() || at.Before(ends) {
			return at
		}
		t = ends
	}
}

// offsetBounds returns an interval around t in which the zone's UTC offset is constant. A zero bound means that the interval is unbounded on
// that side.
func offsetBounds(t time.Time) (began, ends time.Time) {
	if began, ends = t.ZoneBounds(); !ends.IsZero() && !ends.After(t) {
		ends = t.Add(time.Hour) // ZoneBounds ends a leap year a day early.
	}
	return began, ends
}

// shiftAt returns how far the clocks go forward at t.
func shiftAt(t time.Time) time.Duration {
	return wallClock(t).Sub(wallClock(t.Add(-time.Second))) - time.Second
}
