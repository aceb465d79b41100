package reconcile_test

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/pool/reconcile"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// unlistable is a provider whose List fails while fault is set, with a different message each time.
type unlistable struct {
	*sim.Provider
	fault *atomic.Value
}

func (u unlistable) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	fault, _ := u.fault.Load().(string)
	if fault == "" {
		return u.Provider.List(ctx)
	}
	return func(yield func(provider.Instance, error) bool) {
		yield(provider.Instance{}, fmt.Errorf("%s at %s", fault, time.Now()))
	}
}

// Failures to list instances are stored as an outage once they have lasted 30 seconds. The stored cause is updated at most every five
// minutes, and the outage is marked as ended when listing works again.
func TestALastingOutageOfAProviderIsRecorded(t *testing.T) {
	w, fault := &world{cloud: &providertest.Cloud{}}, &atomic.Value{}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"cloud": unlistable{w.cloud.Provider(reconciletest.ClusterID), fault}}, Instances: w.instances,
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		w.Start(ctx, nil)
		// outageAfter makes lists fail with text, or succeed if text is "", waits for d, and returns the stored outage.
		outageAfter := func(text string, d time.Duration) *provisionrv1.ProviderOutage {
			fault.Store(text)
			time.Sleep(d)
			return w.Read().Provider("cloud").GetOutage()
		}
		outageAfter("starting", 20*time.Second)
		if got := outageAfter("", time.Minute); got != nil {
			t.Errorf("a short failure is recorded as %v", got)
		}
		first := outageAfter("no route", 2*time.Minute)
		if !strings.Contains(first.GetCause(), "no route") || first.GetEnded() != nil {
			t.Fatalf("got %v, want a lasting outage with its cause", first)
		}
		if got := outageAfter("no route", 2*time.Minute); got != first {
			t.Errorf("the outage was written again within minutes: %v", got)
		}
		outageAfter("refused", 6*time.Minute)
		last := outageAfter("", time.Minute)
		if !strings.Contains(last.GetCause(), "refused") || last.GetEnded() == nil || !last.GetSince().AsTime().Equal(first.GetSince().AsTime()) {
			t.Errorf("got %v, want it ended, with its last cause and its beginning", last)
		}
	})
}

// The first list can come before a server has started a new provider. Launches then do not wait for the next regular list.
func TestLaunchFollowsTheStartOfAProvider(t *testing.T) {
	cloud, fault := &providertest.Cloud{}, &atomic.Value{}
	fault.Store("the provider does not run on this server")
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": unlistable{cloud.Provider(reconciletest.ClusterID), fault}},
		Loop:      func(c *reconcile.Config) { c.ListInterval = 10 * time.Second },
	}, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		w.Pool("web", 1)
		time.Sleep(500 * time.Millisecond)
		fault.Store("")
		took := w.Until("the launch begins", func(s *state.Snapshot) bool { return s.MachineNamed("web-1").GetStatus().GetLaunch() != nil })
		if took > time.Second {
			t.Errorf("the launch began %s after the provider had started, want at most a second", took)
		}
	})
}

// lockedOut is a provider that rejects the credentials of every list, and counts the lists.
type lockedOut struct {
	*sim.Provider
	lists *atomic.Int32
}

func (l lockedOut) List(context.Context) iter.Seq2[provider.Instance, error] {
	l.lists.Add(1)
	return func(yield func(provider.Instance, error) bool) {
		yield(provider.Instance{}, provider.Errorf(provider.Unauthorized, "the password is wrong"))
	}
}

// A cloud may lock an account after several failed sign-ins, so a refusal gets no quick retries.
func TestARefusedFirstListIsNotRepeatedEarly(t *testing.T) {
	cloud, lists := &providertest.Cloud{}, &atomic.Int32{}
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"local": lockedOut{cloud.Provider(reconciletest.ClusterID), lists}},
		Loop:      func(c *reconcile.Config) { c.ListInterval = 10 * time.Second },
	}, func(ctx context.Context, w *reconciletest.World) {
		w.Start(ctx, nil)
		time.Sleep(9 * time.Second)
		if got := lists.Load(); got != 1 {
			t.Errorf("the provider was listed %d times within one interval, want once", got)
		}
	})
}
