package consensus_test

import (
	"fmt"
	"sync"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Writes that queue up behind a blocked log entry are batched into one further entry. Each writer names a different missing pool, so
// its error shows that it got its own result.
func TestWaitingWritesShareAnEntry(t *testing.T) {
	const writers = 40
	c := newCluster(t, 1)
	s := c.leader()
	// After this the leader appends no entries of its own.
	if err := s.node.Sync(t.Context(), provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		t.Fatal(err)
	}
	before := s.node.Appended()
	stall := s.store.Begin() // This open transaction blocks the state machine, and with it the first entry.
	defer stall.Abort()
	var all sync.WaitGroup
	all.Go(func() { s.do("", scale("p0", 2)) })
	c.eventually("the first write is in the log", func() bool { return s.node.Appended() > before })
	for i := range writers {
		all.Go(func() {
			name := fmt.Sprint("missing-", i)
			_, err := s.node.Do(t.Context(), nil, "", scale(name, 1))
			if want := "pool " + name + " does not exist"; !errs.Is(err, errs.NotFound) || err.Error() != want {
				t.Errorf("got %v, want %s", err, want)
			}
		})
	}
	c.eventually("the others wait", func() bool { return s.node.Waiting() == writers })
	stall.Abort()
	all.Wait()
	if got := s.store.Read().Version().GetIndex() - before; got != 2 {
		t.Errorf("%d writes took %d entries, want 2", writers+1, got)
	}
}
