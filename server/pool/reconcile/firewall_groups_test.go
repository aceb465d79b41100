package reconcile_test

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// Safeguard: An event names a hand-made rule that was removed from a firewall group.
func TestRemovalOfAHandMadeRuleIsAnEvent(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		opens := func(ports string) func(*provisionrv1.PoolSpec) {
			return func(s *provisionrv1.PoolSpec) {
				s.Firewall = &provisionrv1.Firewall{Rules: []*provisionrv1.FirewallRule{{Name: "http", Ports: []string{ports}, From: []string{"any"}}}}
			}
		}
		w.Start(ctx, nil)
		w.Pool("web", 1, opens("80"))
		w.Until("it is ready", w.Ready("web", 1))
		w.cloud.AddRule(reconciletest.ClusterID, "web", provider.FirewallRule{Protocol: "tcp", First: 3389, Last: 3389, From: netip.MustParsePrefix("0.0.0.0/0")})
		// Port 80 is removed by the manifest, so the event must not mention it.
		w.Pool("web", 1, opens("8080"))
		w.Until("there is an event", func(*state.Snapshot) bool { return w.events("FirewallRepaired") > 0 })
		time.Sleep(time.Hour)
		var got []string
		for e := range w.Read().Events(0) {
			if e.GetReason() == "FirewallRepaired" {
				got = append(got, e.GetMessage())
			}
		}
		if want := []string{`the firewall group of pool web differed from the manifest: removed "allow tcp 3389 from 0.0.0.0/0"`}; !slices.Equal(got, want) {
			t.Errorf("events %q, want %q", got, want)
		}
	})
}
