package reconcile_test

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
	"github.com/provisionr/provisionr/e2e/support/reconciletest"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
	"google.golang.org/protobuf/proto"
)

// login is a fake cloud account, with the name or the error that identifying it returns.
type login struct {
	name  string
	cloud *providertest.Cloud
	err   error
}

// credentials is a fake provider that forwards calls to the current login, so that a test can switch accounts.
type credentials struct {
	*sim.Provider
	current *atomic.Pointer[login]
}

func (c credentials) reached() *sim.Provider {
	return c.current.Load().cloud.Provider(reconciletest.ClusterID)
}

func (c credentials) Account(context.Context) (string, error) {
	return c.current.Load().name, c.current.Load().err
}

func (c credentials) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	return c.reached().List(ctx)
}

func (c credentials) Launch(ctx context.Context, r provider.LaunchRequest) (provider.Instance, error) {
	return c.reached().Launch(ctx, r)
}

func (c credentials) Terminate(ctx context.Context, machineID, providerID string) error {
	return c.reached().Terminate(ctx, machineID, providerID)
}

// inAccount runs f with two ready machines in the account "prod".
func inAccount(t *testing.T, f func(w *world, now *atomic.Pointer[login])) {
	t.Helper()
	w, now := &world{cloud: &providertest.Cloud{}}, &atomic.Pointer[login]{}
	now.Store(&login{name: "prod", cloud: w.cloud})
	reconciletest.Run(t, reconciletest.Config{
		Providers: map[string]provider.Provider{"cloud": credentials{w.cloud.Provider(reconciletest.ClusterID), now}}, Instances: w.instances,
	}, func(ctx context.Context, inner *reconciletest.World) {
		w.World = inner
		w.Start(ctx, nil)
		w.Pool("web", 2)
		w.Until("the pool is ready", w.Ready("web", 2))
		w.Until("the account is recorded", accountIs("prod"))
		f(w, now)
	})
}

func accountIs(name string) func(*state.Snapshot) bool {
	return func(s *state.Snapshot) bool {
		return proto.Equal(s.Provider("cloud").GetStatus(), &provisionrv1.ProviderStatus{Account: name})
	}
}

// Safeguard: If credentials reach another account, nothing is launched or deleted there, and no machine counts as gone.
func TestAnotherAccountIsUnknown(t *testing.T) {
	inAccount(t, func(w *world, now *atomic.Pointer[login]) {
		other := &providertest.Cloud{}
		now.Store(&login{name: "staging", cloud: other})
		// Both happen before the next list shows the change.
		deleted := w.Machines("web")[0].GetMetadata().GetName()
		w.Remove("machines", deleted)
		w.Pool("web", 3)
		time.Sleep(time.Hour)
		if phase := w.Read().Machine(deleted).GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_TERMINATING {
			t.Errorf("a machine that still runs is %s, want it terminating", phase)
		}
		if n := other.Calls("launch") + other.Calls("terminate"); n != 0 {
			t.Errorf("%d calls would change the other account, want none", n)
		}
		message := poolview.Of(w.Read(), w.Read().Pool("web")).Status().GetMessage()
		if !strings.Contains(message, "reaches account staging instead of prod") || !strings.Contains(message, "provisionr provider lost cloud") {
			t.Errorf("the pool says %q, want the accounts and the remedy", message)
		}
		if n := w.events("ProviderAccountChanged"); n != 1 {
			t.Errorf("%d events, want 1", n)
		}
		now.Store(&login{name: "prod", cloud: w.cloud})
		w.Until("the pool is ready again", w.Ready("web", 3))
		w.Until("the fault is cleared", accountIs("prod"))
	})
}

// If a list still contains the cluster's machines, the account is accepted even if it was renamed or cannot be identified.
func TestAccountIsKnownByItsMachines(t *testing.T) {
	for name, l := range map[string]login{"renamed": {name: "prod@new"}, "nameless": {err: errors.New("no route to STS")}} {
		t.Run(name, func(t *testing.T) {
			inAccount(t, func(w *world, now *atomic.Pointer[login]) {
				l.cloud = w.cloud
				now.Store(&l)
				time.Sleep(10 * time.Minute)
				if want := cmp.Or(l.name, "prod"); !accountIs(want)(w.Read()) || w.events("ProviderAccountChanged") > 0 {
					t.Errorf("the status is %v, want the account %s and no warning", w.Read().Provider("cloud").GetStatus(), want)
				}
			})
		})
	}
}

// Credentials for another account normally block all launches. After an operator has declared the provider's machines lost, the new
// account is accepted.
func TestLostProviderTakesAnotherAccount(t *testing.T) {
	inAccount(t, func(w *world, now *atomic.Pointer[login]) {
		other := &providertest.Cloud{}
		now.Store(&login{name: "staging", cloud: other})
		time.Sleep(time.Minute)
		if err := w.Do(&raftlogv1.Command{Kind: &raftlogv1.Command_LoseMachines{LoseMachines: &raftlogv1.LoseMachines{Provider: "cloud"}}}); err != nil {
			t.Fatal(err)
		}
		w.Until("the other account is asked for machines", func(*state.Snapshot) bool { return other.Calls("launch") > 0 })
	})
}
