package workflow

import (
	"time"

	"github.com/provisionr/provisionr/internal/text/fold"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// The interval between summaries of repeated lines starts at firstInterval, and doubles up to longestInterval.
const (
	firstInterval   = 15 * time.Second
	longestInterval = 2 * time.Minute
)

// repeats shortens the log of a workflow step that runs on many machines. A line such as "web-1 succeeded" is printed for the first
// machine only. Its repetitions are collected, and summarised periodically as "also web-[2-200] succeeded". A nil *repeats defers
// nothing.
type repeats struct {
	// large records which steps have enough machines for their lines to be summarised.
	large map[place]bool
	// deferred maps each line that has been printed to the machines that have repeated it since the last summary.
	deferred map[repeated][]string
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
	return &repeats{large: map[place]bool{}, deferred: map[repeated][]string{}, interval: firstInterval, next: time.Now().Add(firstInterval)}
}

func (r *repeats) registerStep(s *provisionrv1.StepRun) {
	if r != nil {
		r.large[place{step: s.GetName(), undoes: s.GetUndoes()}] = len(s.GetMachines()) > fold.Few
	}
}

// deferIfRepeated records a machine's line, and reports whether it is a repetition that is left for the next summary.
func (r *repeats) deferIfRepeated(at place, rest string) bool {
	line := repeated{place{step: at.step, undoes: at.undoes}, rest}
	if r == nil || !r.large[line.step] {
		return false
	}
	machines, seen := r.deferred[line]
	if seen {
		if machines = append(machines, at.machine); len(machines) == 1 {
			r.order = append(r.order, line)
		}
	}
	r.deferred[line] = machines
	return seen
}

// take returns the summary of the deferred lines, and clears them.
func (r *repeats) take() (lines []string) {
	if r == nil {
		return nil
	}
	for _, line := range r.order {
		lines = append(lines, "also "+fold.Names(r.deferred[line])+line.rest)
		r.deferred[line] = nil
	}
	r.order = nil
	return lines
}

// due returns the result of take if the interval has passed, and otherwise nil.
func (r *repeats) due() []string {
	if r == nil || time.Now().Before(r.next) {
		return nil
	}
	r.interval = min(2*r.interval, longestInterval)
	r.next = time.Now().Add(r.interval)
	return r.take()
}
