package hosting

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/state"
)

// fakeProvider logs when its background work starts and stops.
type fakeProvider struct {
	provider.Provider
	seed uint64
	log  *eventLog
}

func (b fakeProvider) Run(ctx context.Context) error {
	b.log.add("start")
	<-ctx.Done()
	b.log.add("stop")
	return nil
}

// eventLog is what has happened, in order.
type eventLog struct {
	mu    sync.Mutex
	lines []string
}

func (r *eventLog) add(line string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, line)
}

func (r *eventLog) take() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	lines := r.lines
	r.lines = nil
	return lines
}

// simOf returns the object of a simulated provider that runs on the server owner. The tests change seed to change its spec.
func simOf(name, owner string, seed uint64) *provisionrv1.Provider {
	return &provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: name}, Spec: &provisionrv1.ProviderSpec{
		Type: &provisionrv1.ProviderSpec_Sim{Sim: &provisionrv1.SimProvider{Owner: owner, Seed: seed}},
	}}
}

// Providers are started, restarted and stopped as their objects change. A provider that cannot be created is reported once, fails its
// calls, and is retried.
func TestKeeperFollowsTheObjects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, registry, log := state.New(), &provider.Registry{}, &eventLog{}
		reported := &eventLog{}
		missing := errors.New("qemu-img is not installed")
		var fault atomic.Pointer[error]
		k := &keeper{
			self: "a", store: store, registry: registry, log: slog.New(slog.DiscardHandler),
			build: func(p *provisionrv1.Provider) (provider.Provider, error) {
				if err := fault.Load(); err != nil {
					return nil, *err
				}
				return fakeProvider{seed: p.GetSpec().GetSim().GetSeed(), log: log}, nil
			},
			capabilities: new(Providers).capabilities,
			report: func(_ context.Context, p *provisionrv1.Provider, err error) {
				reported.add(p.GetMetadata().GetName() + ": " + err.Error())
			},
		}
		ctx, cancel := context.WithCancel(t.Context())
		k.sync(ctx, store.Read())
		ended := make(chan error, 1)
		go func() { ended <- k.run(ctx) }()
		step := func(what string, rows ...*provisionrv1.Provider) {
			t.Helper()
			change(store, func(tx *state.Tx) {
				for _, row := range rows {
					tx.Put(row)
				}
			})
			synctest.Wait()
			t.Log(what, registry.Names())
		}
		seedOf := func(name string) uint64 {
			t.Helper()
			p, err := registry.Provider(name)
			if err != nil {
				t.Fatal(err)
			}
			return p.(fakeProvider).seed
		}
		// The keeper belongs to server a, so it must skip b's provider.
		step("its own, another's and one without a kind", simOf("mine", "a", 1), simOf("theirs", "b", 2), &provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "none"}})
		if names := registry.Names(); !slices.Equal(names, []string{"mine"}) || !slices.Equal(log.take(), []string{"start"}) {
			t.Errorf("providers: %v, want only mine, started once", names)
		}
		step("nothing that matters", simOf("mine", "a", 1))
		if lines := log.take(); len(lines) > 0 {
			t.Errorf("made again: %v", lines)
		}
		step("changed", simOf("mine", "a", 9))
		if lines := log.take(); seedOf("mine") != 9 || !slices.Equal(lines, []string{"stop", "start"}) {
			t.Errorf("%v, want a restart with the new seed", lines)
		}
		step("handed to another member", simOf("mine", "b", 9))
		if lines := log.take(); len(registry.Names()) > 0 || !slices.Equal(lines, []string{"stop"}) {
			t.Errorf("%v %v, want no provider after one stop", registry.Names(), lines)
		}
		fault.Store(&missing)
		step("cannot be made", simOf("mine", "a", 3))
		p, err := registry.Provider("mine")
		if lines := reported.take(); err != nil || !slices.Equal(lines, []string{"mine: qemu-img is not installed"}) {
			t.Fatalf("%v %v, want one report of the failure", err, lines)
		}
		for _, err := range p.List(ctx) {
			if provider.KindOf(err) != provider.Unknown || !errors.Is(err, missing) {
				t.Errorf("List = %v, want an unknown outcome with the cause", err)
			}
		}
		if _, err := p.Launch(ctx, provider.LaunchRequest{}); provider.KindOf(err) != provider.Unknown {
			t.Errorf("%v, want an unknown outcome of Launch", err)
		}
		time.Sleep(rebuildAfter)
		synctest.Wait()
		if lines := reported.take(); len(lines) > 0 {
			t.Errorf("the same failure was reported again: %v", lines)
		}
		fault.Store(nil)
		time.Sleep(rebuildAfter)
		synctest.Wait()
		if seedOf("mine") != 3 {
			t.Error("not tried again")
		}
		change(store, func(tx *state.Tx) { tx.Delete(simOf("mine", "a", 3)) })
		synctest.Wait()
		if len(registry.Names()) > 0 {
			t.Error("it runs without its object")
		}
		step("once more", simOf("mine", "a", 3))
		cancel()
		if err := <-ended; err != nil || len(registry.Names()) > 0 {
			t.Errorf("%v %v, want no error and no providers after the end", err, registry.Names())
		}
	})
}

// A provider that cannot be created still reports the capabilities of its kind.
func TestBrokenKeepsItsCapabilities(t *testing.T) {
	h := &Providers{config: Config{Kinds: []provider.Kind{local.Kind()}, Env: provider.Env{Logger: slog.New(slog.DiscardHandler)}}}
	p := &provisionrv1.Provider{Spec: &provisionrv1.ProviderSpec{Type: &provisionrv1.ProviderSpec_Local{Local: &provisionrv1.LocalProvider{}}}}
	if c := h.capabilities(p); !c.HostBound || !c.ManagedAddresses {
		t.Errorf("%+v, want HostBound and ManagedAddresses", c)
	}
	if _, err := h.build(p); provider.KindOf(err) != provider.Invalid {
		t.Errorf("containers without --local: %v, want Invalid", err)
	}
}

// A server that was built without cloud providers may be started on a cluster that has AWS machines. Its calls must fail with an
// unknown outcome, so that those machines are not taken to be gone.
func TestMachinesOfAMissingKindAreUnknown(t *testing.T) {
	store := state.New()
	cloud := &provisionrv1.Provider{Metadata: &provisionrv1.Metadata{Name: "cloud"}, Spec: &provisionrv1.ProviderSpec{
		Type: &provisionrv1.ProviderSpec_Aws{Aws: &provisionrv1.AwsProvider{Region: "eu-central-1"}},
	}}
	change(store, func(tx *state.Tx) { tx.Put(cloud) })
	h := &Providers{config: Config{Store: store, Leads: func() bool { return false }, Env: provider.Env{Member: "a", Logger: slog.New(slog.DiscardHandler)}}}
	var group errgroup.Group
	t.Cleanup(func() { _ = group.Wait() })
	h.Start(t.Context(), &group)
	p, err := h.here.Provider("cloud")
	if err != nil {
		t.Fatal(err)
	}
	var listed error
	for _, err := range p.List(t.Context()) {
		listed = err
	}
	for call, err := range map[string]error{"List": listed, "Terminate": p.Terminate(t.Context(), "m", "i-1")} {
		if provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "make build") {
			t.Errorf("%s = %v, want an unknown outcome with the remedy", call, err)
		}
	}
}

func change(store *state.Store, with func(*state.Tx)) {
	tx := store.Begin()
	with(tx)
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	store.Publish()
}
