package progress

import (
	"fmt"
	"time"
)

// An Estimate is when a wait will end. The zero value is none.
type Estimate struct {
	End time.Time
	// Expires is when the estimate is wrong unless there has been more progress.
	Expires time.Time
}

// Later returns the estimate for two waits together.
func (e Estimate) Later(other Estimate) Estimate {
	if other.End.After(e.End) {
		e.End = other.End
	}
	if other.Expires.Before(e.Expires) {
		e.Expires = other.Expires
	}
	return e
}

// text rounds up, and claims no more precision than there is.
func (e Estimate) text(now time.Time) string {
	left := e.End.Sub(now)
	units := func(unit time.Duration) int { return int((left + unit - 1) / unit) }
	switch {
	case !now.Before(e.Expires) || left <= 0:
		return ""
	case left <= 90*time.Second:
		return fmt.Sprintf("about %ds left", 5*units(5*time.Second))
	case left <= 90*time.Minute:
		return fmt.Sprintf("about %dm left", units(time.Minute))
	}
	return fmt.Sprintf("about %.1fh left", left.Hours())
}

const (
	// minSpan is the least time over which a pace is measured.
	minSpan = 5 * time.Second
	// maxUnsteady is the factor by which the pace may vary.
	maxUnsteady = 2
)

// Pace measures how fast a number of machines falls to zero. It keeps at most one sample for each machine.
type Pace struct{ samples []sample }

type sample struct {
	at   time.Time
	left int
}

// Observe records how many machines are left. Only a new low is progress.
func (p *Pace) Observe(now time.Time, left int) {
	if n := len(p.samples); n == 0 || left < p.samples[n-1].left {
		p.samples = append(p.samples, sample{now, left})
	}
}

// Estimate extrapolates the later half of the progress, provided that it was steady. The first sample does not count, because it is
// where the watching began and not a step. Machines that boot together for a minute and then all arrive at once get no estimate.
func (p *Pace) Estimate() Estimate {
	const least = 3
	n := len(p.samples)
	if n <= least {
		return Estimate{}
	}
	recent := p.samples[min(n/2, n-least):]
	first, middle, last := recent[0], recent[len(recent)/2], recent[len(recent)-1]
	each := func(from, to sample) time.Duration { return to.at.Sub(from.at) / time.Duration(from.left-to.left) }
	before, after := each(first, middle), each(middle, last)
	if last.at.Sub(first.at) < minSpan || max(before, after) > maxUnsteady*min(before, after) {
		return Estimate{}
	}
	pause := time.Second
	for i := range recent[1:] {
		pause = max(pause, recent[i+1].at.Sub(recent[i].at))
	}
	return Estimate{End: last.at.Add(each(first, last) * time.Duration(last.left)), Expires: last.at.Add(maxUnsteady * pause)}
}
