package gce_test

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
)

// TestSlowSweep checks that Terminate is not blocked while List's search for orphaned disks hangs in an API call.
func TestSlowSweep(t *testing.T) {
	h := newHarness(t, gcetest.Config{})
	var delayed atomic.Bool
	began := make(chan struct{})
	h.SetFault(func(c gcetest.Call) (f gcetest.Fault) {
		if strings.Contains(c.Method, "disks") && delayed.CompareAndSwap(false, true) {
			close(began)
			f.Delay = time.Hour
		}
		return f
	})
	p := h.newProvider(t, "c-sweep", true)
	ctx, cancel := context.WithCancel(t.Context())
	listed := make(chan struct{})
	go func() {
		defer close(listed)
		for range p.List(ctx) {
		}
	}()
	<-began
	terminated := make(chan error, 1)
	go func() { terminated <- p.Terminate(t.Context(), "m-0123456789abcdef", "") }()
	select {
	case err := <-terminated:
		if err != nil {
			t.Error(err)
		}
	case <-time.After(30 * time.Second):
		t.Error("Terminate is blocked by the hanging List")
	}
	cancel()
	<-listed
}
