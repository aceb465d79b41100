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

// repeatFilter shortens the log of a workflow step that runs on many machines. A line such as "web-1 succeeded" is printed for the
// first machine only. Its repetitions are collected, and summarised periodically as "also web-[2-200] succeeded". A nil *repeatFilter
// defers nothing.
type repeatFilter struct {
	// large records which steps have enough machines for their lines to be summarised.
	large map[place]bool
	// deferred maps each line that has been printed to the machines that have repeated it since the last summary.
	deferred map[lineKey][]string
	order    []lineKey
	interval time.Duration
	next     time.Time
}

// A lineKey identifies a line regardless of its machine. step identifies the workflow step, and rest is the text after the machine's
// name, such as " succeeded".
type lineKey struct {
	step place
	rest string
}

func newRepeatFilter() *repeatFilter {
	return &repeatFilter{large: map[place]bool{}, deferred: map[lineKey][]string{}, interval: firstInterval, next: time.Now().Add(firstInterval)}
}

func (r *repeatFilter) registerStep(s *provisionrv1.StepRun) {
	if r != nil {
		r.large[place{step: s.GetName(), undoes: s.GetUndoes()}] = len(s.GetMachines()) > fold.Few
	}
}

// deferIfRepeated records a machine's line, and reports whether it is a repetition that is left for the next summary.
func (r *repeatFilter) deferIfRepeated(at place, rest string) bool {
	line := lineKey{place{step: at.step, undoes: at.undoes}, rest}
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
func (r *repeatFilter) take() (lines []string) {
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
func (r *repeatFilter) due() []string {
	if r == nil || time.Now().Before(r.next) {
		return nil
	}
	r.interval = min(2*r.interval, longestInterval)
	r.next = time.Now().Add(r.interval)
	return r.take()
}
