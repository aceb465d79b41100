package agent

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// wait returns only when the port is open on the machine's current address. Listening on a previous address is not enough.
func TestListenerOfAMachineThatMoves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := newListener("x", nil)
		timeWait := func() time.Duration {
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			begin := time.Now()
			l.wait(ctx)
			return time.Since(begin)
		}
		here, there := &agentv1.MachineComponent{Address: "10.0.0.1"}, &agentv1.MachineComponent{Address: "10.0.0.2"}
		if took := timeWait(); took != 5*time.Second {
			t.Errorf("before there is a machine: waited %s, want the timeout of 5s", took)
		}
		l.move(here)
		time.AfterFunc(time.Second, func() { l.markOpen("10.0.0.1") })
		if took := timeWait(); took != time.Second {
			t.Errorf("until it listens: waited %s, want 1s", took)
		}
		l.move(there)
		time.AfterFunc(time.Second, l.markClosed)
		time.AfterFunc(2*time.Second, func() { l.markOpen("10.0.0.2") })
		if took := timeWait(); took != 2*time.Second {
			t.Errorf("after it moved: waited %s, want 2s", took)
		}
		l.move(here)
		l.move(there) // and back, before anything was done about it
		if took := timeWait(); took != 0 {
			t.Errorf("moved there and back: waited %s, want 0s", took)
		}
	})
}
