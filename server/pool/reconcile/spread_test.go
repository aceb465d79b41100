package reconcile_test

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// zones returns where the machines of each slot are.
func (w *world) zones() map[string]string {
	all := map[string]string{}
	for _, i := range w.cloud.Instances() {
		all[i.Request.GetSlot()] = i.Request.GetChoice().GetZone()
	}
	return all
}

// Machines are spread evenly over the zones. Turning spreading off moves no machine, and a replacement launches in the zone of its kept
// disk.
func TestSpread(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		w.Pool("db", 5, withKeptDisk(2))
		w.Until("five are ready", w.Ready("db", 5))
		before := w.zones()
		count := map[string]int{}
		for _, zone := range before {
			count[zone]++
		}
		if len(count) < 2 || before["db-1"] == before["db-2"] || count[before["db-1"]]-count[before["db-2"]] > 1 {
			t.Fatalf("the machines are in %v, want them spread evenly", before)
		}
		together := false
		w.Pool("db", 5, withKeptDisk(2), replacesStopped, func(s *provisionrv1.PoolSpec) { s.Placement = &provisionrv1.Placement{Spread: &together} })
		old := w.change("db-2", func(i *providertest.Instance) bool { i.State = provider.Stopped; return false })
		w.Until("db-2 is another machine", func(s *state.Snapshot) bool { return s.Slot("db-2").GetHolder() != old && w.Ready("db", 5)(s) })
		time.Sleep(time.Hour)
		for slot, zone := range w.zones() {
			if zone != before[slot] {
				t.Errorf("%s was in %s and is in %s", slot, before[slot], zone)
			}
			if n := w.cloud.Launched(w.Read().Slot(slot).GetHolder()); n != 1 {
				t.Errorf("%s was launched %d times, want 1", slot, n)
			}
		}
		if n := len(w.Machines("db")); n > 6 {
			t.Errorf("there were %d machines: more than one was replaced", n)
		}
	})
}
