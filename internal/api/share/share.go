// Package share limits concurrent operations, both in total and for each holder (such as a user or a machine), so that one holder
// cannot use up the capacity of all others.
package share

import (
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
)

// Limit is a non-blocking semaphore with a total limit and a limit per holder. Its methods may be called concurrently.
type Limit struct {
	// Of names the operations, in the plural, for the error that Take returns at a limit. Hint is that error's hint.
	Of, Hint string
	// Total is the limit for all holders together, or 0 if the total is limited elsewhere. Each is the limit for one holder.
	Total, Each int

	mu             sync.Mutex
	activeByHolder map[string]int
	active         int
}

// Take reserves capacity for one operation of holder, and returns the function that releases it. If either limit is reached, it returns
// an error of kind Exhausted.
func (l *Limit) Take(holder string) (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.activeByHolder[holder] >= l.Each:
		return nil, l.limitError(holder, l.Each)
	case l.Total > 0 && l.active >= l.Total:
		return nil, l.limitError("this server", l.Total)
	case l.activeByHolder == nil:
		l.activeByHolder = map[string]int{}
	}
	l.active++
	l.activeByHolder[holder]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.active--
		if l.activeByHolder[holder]--; l.activeByHolder[holder] == 0 {
			delete(l.activeByHolder, holder)
		}
	}, nil
}

func (l *Limit) limitError(subject string, limit int) error {
	return errs.New(errs.Exhausted, "too many %s at once: the limit for %s is %d", l.Of, subject, limit).WithHint("%s", l.Hint)
}
