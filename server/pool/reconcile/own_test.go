package reconcile_test

import (
	"context"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// Replacements get their slot's reserved public address, which two instances cannot have at once, and the provider's tags.
func TestReplacementsGetReservedAddressesAndTags(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Start(ctx, nil)
		tagged := reconciletest.ProviderObject("local")
		tagged.GetProvider().Spec.Tags = map[string]string{"cost-center": "4711"}
		w.Apply(tagged)
		surge, addresses := uint32(1), []string{"198.51.100.10", "198.51.100.11"}
		pool := func(groups ...string) {
			w.Pool("db", 3, func(s *provisionrv1.PoolSpec) {
				s.Safety.MaxSurge, s.Placement = &surge, &provisionrv1.Placement{PublicAddresses: addresses, FirewallGroups: groups}
			})
		}
		pool()
		w.Until("three are ready", w.Ready("db", 3))
		old := map[string]bool{}
		for _, i := range w.cloud.Instances() {
			old[i.MachineID] = true
		}
		// Adding a firewall group requires replacing all machines. There are only two addresses, so db-3 gets none.
		pool("monitored")
		w.Until("all are replaced", func(s *state.Snapshot) bool {
			return w.Ready("db", 3)(s) && !slices.ContainsFunc(w.cloud.Instances(), func(i providertest.Instance) bool { return old[i.MachineID] })
		})
		for _, i := range w.cloud.Instances() {
			want := map[string]string{"db-1": addresses[0], "db-2": addresses[1]}[i.Request.GetSlot()]
			if got := i.Request.GetPublicAddress(); got != want || i.Request.GetLabels()["cost-center"] != "4711" {
				t.Errorf("%s has %q and the labels %v, want the slot's reserved address and the tag cost-center", i.Request.GetSlot(), got, i.Request.GetLabels())
			}
		}
	})
}
