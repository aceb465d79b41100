package desired

import (
	"slices"
	"testing"
)

func TestCheckMendsAMissedChange(t *testing.T) {
	l := newLog(t)
	id := l.launch(t, "zk", 1)
	var c Compiler
	c.Hash(l.store.Read(), id)
	l.launch(t, "zk", 2)
	s := l.store.Read()
	c.view.s = s
	if got := c.Check(s); !slices.Equal(got, []string{id}) {
		t.Errorf("%v differ, want %s", got, id)
	}
	if everything(&c, s, id) != everything(&Compiler{}, s, id) || c.Check(s) != nil {
		t.Error("the state is still wrong")
	}
}
