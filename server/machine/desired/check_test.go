package desired

import (
	"slices"
	"testing"
)

func TestCheckRepairsAStaleCache(t *testing.T) {
	l := newTestCluster(t)
	id := l.launch(t, "zk", 1)
	var c Compiler
	c.Hash(l.store.Read(), id)
	l.launch(t, "zk", 2)
	s := l.store.Read()
	// Simulate a missed invalidation by moving the cache to the new snapshot without updating it.
	c.view.s = s
	if got := c.Check(s); !slices.Equal(got, []string{id}) {
		t.Errorf("%v differ, want %s", got, id)
	}
	if encodedState(&c, s, id) != encodedState(&Compiler{}, s, id) || c.Check(s) != nil {
		t.Error("the state is still wrong")
	}
}
