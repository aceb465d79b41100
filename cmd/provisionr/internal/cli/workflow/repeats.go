package workflow

import (
	"time"

	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The interval between two reports of repeats doubles from the first to the longest.
const (
	firstInterval   = 15 * time.Second
	longestInterval = 2 * time.Minute
)

// repeats holds back the lines of a large step that another machine has had already. A nil one holds nothing.
type repeats struct {
	large map[place]bool
	// held has an entry for each line that has been printed, with the machines that have had it since the last report.
	held     map[repeated][]string
	order    []repeated
	interval time.Duration
	next     time.Time
}

// repeated is a line of a step, without its machine's name.
type repeated struct {
	step place
	rest string
}

func newRepeats() *repeats {
	return &repeats{large: map[place]bool{}, held: map[repeated][]string{}, interval: firstInterval, next: time.Now().Add(firstInterval)}
}

func (r *repeats) expect(s *provisionrv1.StepRun) {
	if r != nil {
		r.large[place{step: s.GetName(), undoes: s.GetUndoes()}] = len(s.GetMachines()) > fold.Few
	}
}

// hold reports whether a line is left to the next report.
func (r *repeats) hold(at place, rest string) bool {
	line := repeated{place{step: at.step, undoes: at.undoes}, rest}
	if r == nil || !r.large[line.step] {
		return false
	}
	machines, seen := r.held[line]
	if seen {
		if machines = append(machines, at.machine); len(machines) == 1 {
			r.order = append(r.order, line)
		}
	}
	r.held[line] = machines
	return seen
}

// take reports what is held.
func (r *repeats) take() (lines []string) {
	if r == nil {
		return nil
	}
	for _, line := range r.order {
		lines = append(lines, "also "+fold.Names(r.held[line])+line.rest)
		r.held[line] = nil
	}
	r.order = nil
	return lines
}

// due is take, once the interval has passed.
func (r *repeats) due() []string {
	if r == nil || time.Now().Before(r.next) {
		return nil
	}
	r.interval = min(2*r.interval, longestInterval)
	r.next = time.Now().Add(r.interval)
	return r.take()
}
