package session

import (
	"sync"

	"github.com/provisionr/provisionr/internal/errs"
)

// perMachine limits one machine's concurrent calls of one kind. An agent makes them sequentially.
const perMachine = 2

// concurrencyLimit limits concurrent calls of one kind, in total and per machine.
type concurrencyLimit struct {
	most int

	mu    sync.Mutex
	taken map[string]int
	all   int
}

func newConcurrencyLimit(most int) *concurrencyLimit {
	return &concurrencyLimit{most: most, taken: map[string]int{}}
}

// acquire admits a call and returns the function that ends it. At the limit it fails with kind Exhausted, and the agent retries.
func (p *concurrencyLimit) acquire(machineID, what string) (release func(), err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all >= p.most || p.taken[machineID] >= perMachine {
		return nil, errs.New(errs.Exhausted, "too many %s at once: ask again", what)
	}
	p.all++
	p.taken[machineID]++
	return func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.all--
		if p.taken[machineID]--; p.taken[machineID] == 0 {
			delete(p.taken, machineID)
		}
	}, nil
}
