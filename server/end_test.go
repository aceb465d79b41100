package server

import (
	"context"
	"testing"
)

// The errors that components return because the server is being stopped are not returned by run.
func TestStopDuringStartupIsNotAnError(t *testing.T) {
	c := newTestCluster(t)
	a := c.join("a")
	a.stop()
	s, release, err := open(a.config)
	if err != nil {
		t.Fatal(err)
	}
	defer release()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := s.run(ctx); err != nil {
		t.Errorf("run with a cancelled context = %v, want nil", err)
	}
}
