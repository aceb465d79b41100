package progress

import (
	"fmt"
	"time"
)

// An Estimate predicts when a wait will end. The zero value means that there is no estimate.
type Estimate struct {
	End time.Time
	// Expires is when the estimate should stop being shown, if there has been no further progress.
	Expires time.Time
}

// Later combines the estimates of two concurrent waits: it returns the later end and the earlier expiry.
func (e Estimate) Later(other Estimate) Estimate {
	if other.End.After(e.End) {
		e.End = other.End
	}
	if other.Expires.Before(e.Expires) {
		e.Expires = other.Expires
	}
	return e
}

// text returns the remaining time, coarsely rounded, such as "about 3m left". It returns "" if the estimate has expired.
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
	// maxUnsteady is the largest factor by which the pace may vary and still be considered steady.
	maxUnsteady = 2
)

// Pace estimates the remaining time from the rate at which the number of unfinished machines falls. It stores at most one sample per
// machine.
type Pace struct{ samples []sample }

type sample struct {
	at   time.Time
	left int
}

// Observe records how many machines are left, if that is fewer than ever before.
func (p *Pace) Observe(now time.Time, left int) {
	if n := len(p.samples); n == 0 || left < p.samples[n-1].left {
		p.samples = append(p.samples, sample{now, left})
	}
}

// Estimate extrapolates from the newer half of the samples, provided that their pace is steady. It ignores the first sample, which
// marks the start of the wait and not a finished machine.
//
// For example, if a machine finishes every 10 s and 96 are left, the estimate is 16 minutes. If machines boot together for a minute and
// then all finish at once, there is no estimate.
func (p *Pace) Estimate() Estimate {
	const minSamples = 3
	n := len(p.samples)
	if n <= minSamples {
		return Estimate{}
	}
	recent := p.samples[min(n/2, n-minSamples):]
	first, middle, last := recent[0], recent[len(recent)/2], recent[len(recent)-1]
	timePerMachine := func(from, to sample) time.Duration { return to.at.Sub(from.at) / time.Duration(from.left-to.left) }
	before, after := timePerMachine(first, middle), timePerMachine(middle, last)
	if last.at.Sub(first.at) < minSpan || max(before, after) > maxUnsteady*min(before, after) {
		return Estimate{}
	}
	longestGap := time.Second
	for i := range recent[1:] {
		longestGap = max(longestGap, recent[i+1].at.Sub(recent[i].at))
	}
	return Estimate{End: last.at.Add(timePerMachine(first, last) * time.Duration(last.left)), Expires: last.at.Add(maxUnsteady * longestGap)}
}
