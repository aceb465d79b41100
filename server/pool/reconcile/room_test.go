package reconcile_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// When a network has no free address, the pool's status and one event say so, and a freed address is used promptly.
func TestNetworkWithoutFreeAddresses(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		// A /29 has five addresses for machines. The pool old takes one, which leaves four for web.
		w.Apply(reconciletest.NetworkObject("tiny", "local", "10.99.0.0/29", true))
		w.Start(ctx, nil)
		tiny := func(s *provisionrv1.PoolSpec) { s.Network = "tiny" }
		w.Pool("old", 1, tiny)
		w.Until("the first pool is ready", w.PoolReady("old", 1))
		w.Pool("web", 5, tiny)
		w.Until("four of five are ready", w.PoolReady("web", 4))
		time.Sleep(9 * time.Minute)
		const want = "4 of 5 machines are ready; 1 cannot be created: network tiny (10.99.0.0/29) has no free address: " +
			"make a larger network, or wait until machines that are going are gone"
		if got := poolview.Of(w.Read(), w.Read().Pool("web")).Status().GetMessage(); got != want {
			t.Errorf("the pool says %q, want %q", got, want)
		}
		if n := w.events("NoRoom"); n != 1 {
			t.Errorf("%d events in nine minutes, want 1", n)
		}
		w.Remove("pools", "old")
		if took := w.Until("the fifth is ready", w.PoolReady("web", 5)); took > 20*time.Second {
			t.Errorf("the address was taken after %s, want at most 20s", took)
		}
		if status := poolview.Of(w.Read(), w.Read().Pool("web")).Status(); status.GetState() != poolview.StateReady || status.GetMessage() != "" {
			t.Errorf("the pool is %v, want it ready without a message", status)
		}
	})
}

// A launch that found no capacity is retried without backoff when another machine at the provider is gone or the pool changes.
func TestRoomAgain(t *testing.T) {
	for name, change := range map[string]func(*world){
		"a machine is gone": func(w *world) { w.Remove("pools", "old") },
		"the pool changes": func(w *world) {
			w.Pool("web", 1, withTypes("s1.small"), func(s *provisionrv1.PoolSpec) { s.Roles = []string{"new"} })
		},
	} {
		t.Run(name, func(t *testing.T) {
			inWorld(t, func(ctx context.Context, w *world) {
				w.Start(ctx, nil)
				w.Pool("old", 1, withTypes("s1.small"))
				w.Until("the first pool is ready", w.PoolReady("old", 1))
				w.cloud.SetCapacity("", "", 0)
				w.Pool("web", 1, withTypes("s1.small"))
				w.Until("it waits", func(s *state.Snapshot) bool {
					return strings.Contains(poolview.Of(s, s.Pool("web")).Status().GetMessage(), "no capacity")
				})
				time.Sleep(time.Minute)
				w.cloud.SetCapacity("", "", -1)
				change(w)
				if took := w.Until("it is ready", w.PoolReady("web", 1)); took > 20*time.Second {
					t.Errorf("it took %s, want at most 20s", took)
				}
			})
		})
	}
}
