package reconcile_test

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/server/state"
)

// partition is the set of slots whose machines run but cannot reach any server.
type partition struct {
	sync.Mutex
	slots map[string]bool
}

// cutOff cuts off the machines of slots, until they are back.
func cutOff(w *world, slots ...string) *partition {
	c := &partition{slots: map[string]bool{}}
	for _, s := range slots {
		c.slots[s] = true
	}
	w.Break(func(slot string) bool {
		c.Lock()
		defer c.Unlock()
		return c.slots[slot]
	})
	return c
}

func (c *partition) set(slot string, away bool) {
	c.Lock()
	defer c.Unlock()
	c.slots[slot] = away
}

// machineIDs returns the id of each slot's current machine.
func machineIDs(w *world, slots ...string) map[string]string {
	all := map[string]string{}
	for _, slot := range slots {
		all[slot] = w.Read().Slot(slot).GetHolder()
	}
	return all
}

// All machines lose contact for a long time and then reconnect one by one. None is replaced, whatever its pool's size. The one machine
// that stays disconnected is restarted soon after the others are back.
//
// Safeguard: Repair waits while many machines are silent or returning.
func TestEndOfOutage(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		sizes := map[string]uint32{"many": 4, "two": 2, "one": 1}
		for pool, size := range sizes {
			w.Pool(pool, size)
		}
		for pool, size := range sizes {
			w.Until(pool+" is ready", w.PoolReady(pool, int(size)))
		}
		slots := []string{"two-1", "many-3", "many-1", "one-1", "many-4", "many-2", "two-2"}
		before := machineIDs(w, slots...)
		c := cutOff(w, slots...)
		outage := 5 * time.Hour
		if !depth.Full() {
			outage = time.Hour // still longer than every grace period
		}
		time.Sleep(outage)
		for _, slot := range slots[:len(slots)-1] {
			c.set(slot, false)
			time.Sleep(time.Minute)
		}
		if now := machineIDs(w, slots...); !maps.Equal(now, before) {
			t.Fatalf("machines were replaced on their way back: %v, now %v", before, now)
		}
		if why := lastEventMessage(w, "RepairHeld"); !strings.Contains(why, "returning from an outage") {
			t.Errorf("nothing tells that repair waits: %q", why)
		}
		took := w.Until("two-2, which stays away, is restarted", func(s *state.Snapshot) bool {
			return s.Machine(before["two-2"]).GetStatus().GetRestart() != nil
		})
		if took > 3*time.Minute {
			t.Errorf("restarted %s after the others were back", took)
		}
	})
}

// After an outage, each machine that reconnects postpones the repair of the others. web-2 reconnects every two minutes, which must
// delay the repair of web-1, but not for ever.
func TestFlappingNeighbour(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("web", 2)
		w.Until("two are ready", w.Ready("web", 2))
		before := machineIDs(w, "web-1")
		c := cutOff(w, "web-1", "web-2")
		time.Sleep(time.Hour)
		start := time.Now()
		for away := false; w.Read().Slot("web-1").GetHolder() == before["web-1"]; away = !away {
			c.set("web-2", away)
			time.Sleep(time.Minute)
			if time.Since(start) > time.Hour {
				t.Fatal("web-1 is not replaced although it has been away for two hours")
			}
		}
		if took := time.Since(start); took < 5*time.Minute {
			t.Errorf("replaced after %s, while its neighbour came back again and again", took)
		}
	})
}

// lastEventMessage returns the message of the last event with the given reason.
func lastEventMessage(w *world, reason string) string {
	for _, e := range slices.Backward(slices.Collect(w.Read().Events(0))) {
		if e.GetReason() == reason {
			return e.GetMessage()
		}
	}
	return ""
}
