package reconcile_test

import (
	"context"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// A provider that first builds its image must not use up the time that the machine has to boot.
func TestSlowLaunchLeavesTheWholeBootDeadline(t *testing.T) {
	inWorld(t, func(ctx context.Context, w *world) {
		w.Break(func(string) bool { return true }) // No machine finishes booting.
		w.Start(ctx, func(_ *reconciletest.Server, point string) {
			if point == "launch.before" {
				time.Sleep(9 * time.Minute)
			}
		})
		w.Pool("web", 1)
		w.Until("the machine boots", func(s *state.Snapshot) bool {
			return s.MachineNamed("web-1").GetStatus().GetPhase() == provisionrv1.Phase_PHASE_BOOTING
		})
		deadline := w.Read().MachineNamed("web-1").GetStatus().GetDeadline().AsTime()
		if left := time.Until(deadline).Round(time.Minute); left != 10*time.Minute {
			t.Errorf("the machine has %s to boot, want 10m", left)
		}
	})
}

// emulator is a provider that offers only emulated machines.
type emulator struct{ provider.Provider }

func (e emulator) Resolve(ctx context.Context, wish *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	offer, err := e.Provider.Resolve(ctx, wish)
	for _, choice := range offer.GetChoices() {
		choice.Extra = map[string]string{provider.AcceleratorKey: provider.Emulation}
	}
	return offer, err
}

// An emulated machine gets three times the usual boot deadline of 10 minutes, so a boot of 25 minutes succeeds.
func TestEmulatedMachineMayBootSlowly(t *testing.T) {
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": emulator{new(providertest.Cloud).Provider(reconciletest.ClusterID)}},
		Boot:      25 * time.Minute,
	}, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", 1)
		w.Until("the machine is ready", w.PoolReady("web", 1))
	})
}
