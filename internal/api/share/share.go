// Package share bounds what runs at a time, in all and for each holder, so that no holder can lock the others out.
package share

import (
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
)

// Limit counts the places that are taken. Its methods may be called concurrently.
type Limit struct {
	// Of names what is counted, in the plural, and Hint says what to do after a refusal.
	Of, Hint string
	// Total is the number of places, or 0 if something else bounds it. One holder may have Each of them.
	Total, Each int

	mu    sync.Mutex
	taken map[string]int
	all   int
}

// Take gives a holder a place, and returns the function that frees it. At either bound it fails with kind Exhausted.
func (l *Limit) Take(holder string) (release func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.taken[holder] >= l.Each:
		return nil, l.refusal(holder, l.Each)
	case l.Total > 0 && l.all >= l.Total:
		return nil, l.refusal("this server", l.Total)
	case l.taken == nil:
		l.taken = map[string]int{}
	}
	l.all++
	l.taken[holder]++
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.all--
		if l.taken[holder]--; l.taken[holder] == 0 {
			delete(l.taken, holder)
		}
	}, nil
}

func (l *Limit) refusal(whom string, most int) error {
	return errs.New(errs.Exhausted, "too many %s at once: the limit for %s is %d", l.Of, whom, most).WithHint("%s", l.Hint)
}
