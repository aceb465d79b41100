package hosting

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

// rebuildAfter is the pause before a provider that could not be created is tried again. Its prerequisites may be installed by then.
const rebuildAfter = 30 * time.Second

// keeper starts and stops this member's providers as the Provider objects change. Cloud providers run on every member, because any may
// become the leader. Host-bound providers run only on their owner.
//
// One goroutine calls sync at a time. The registry may be read at any time.
type keeper struct {
	self     string
	store    *state.Store
	registry *provider.Registry
	build    func(*provisionrv1.Provider) (provider.Provider, error)
	// capabilities describes a provider that cannot be created.
	capabilities func(*provisionrv1.Provider) provider.Capabilities
	// report records an event about a provider that cannot be created. It is best effort.
	report func(ctx context.Context, p *provisionrv1.Provider, err error)
	log    *slog.Logger

	running map[string]*runningProvider
}

// runningProvider is a provider that runs on this member.
type runningProvider struct {
	spec *provisionrv1.ProviderSpec
	// stop ends the provider's background work and waits for it.
	stop func()
	// err is why it could not be created.
	err error
}

// runner is a provider with background work.
type runner interface {
	Run(ctx context.Context) error
}

// run follows the objects until ctx ends.
func (k *keeper) run(ctx context.Context) error {
	defer k.stopAll()
	for {
		changed := k.store.Watch(state.TableProviders)
		var again <-chan time.Time
		if !k.sync(ctx, k.store.Read()) {
			again = time.After(rebuildAfter)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-again:
		}
	}
}

// sync builds missing or changed providers and removes those that should not run here. It reports whether all builds succeeded.
func (k *keeper) sync(ctx context.Context, s *state.Snapshot) (complete bool) {
	if k.running == nil {
		k.running = map[string]*runningProvider{}
	}
	complete = true
	wanted := map[string]bool{}
	for p := range s.Providers() {
		name := p.GetMetadata().GetName()
		runsElsewhere := spec.Bound(p) && spec.Owner(p) != k.self
		if spec.ProviderKind(p) == "" || runsElsewhere {
			continue
		}
		wanted[name] = true
		if old := k.running[name]; old == nil || old.err != nil || !proto.Equal(old.spec, p.GetSpec()) {
			k.replace(ctx, p)
		}
		complete = complete && k.running[name].err == nil
	}
	for name, old := range k.running {
		if !wanted[name] {
			k.registry.Set(name, nil)
			old.stop()
			delete(k.running, name)
			k.log.Info("provider removed", "provider", name)
		}
	}
	return complete
}

// replace stops the old provider before it creates the new one, because two must not share a host.
func (k *keeper) replace(ctx context.Context, p *provisionrv1.Provider) {
	name := p.GetMetadata().GetName()
	old := k.running[name]
	if old != nil {
		k.registry.Set(name, nil)
		old.stop()
	}
	made, err := k.build(p)
	if err != nil {
		k.running[name] = &runningProvider{spec: p.GetSpec(), stop: func() {}, err: err}
		k.registry.Set(name, provider.Broken(provider.Errorf(provider.Invalid, "%w", err), k.capabilities(p)))
		if old == nil || old.err == nil || old.err.Error() != err.Error() {
			k.log.Error("cannot start provider", "provider", name, "kind", spec.ProviderKind(p), "err", err)
			k.report(ctx, p, err)
		}
		return
	}
	k.running[name] = &runningProvider{spec: p.GetSpec(), stop: k.start(ctx, name, made)}
	k.registry.Set(name, made)
	k.log.Info("provider started", "provider", name, "kind", spec.ProviderKind(p))
}

// start starts a provider's background work.
func (k *keeper) start(ctx context.Context, name string, p provider.Provider) (stop func()) {
	r, ok := p.(runner)
	if !ok {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		if err := r.Run(ctx); err != nil && ctx.Err() == nil {
			k.log.Error("provider stopped", "provider", name, "err", err)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}

func (k *keeper) stopAll() {
	for name, p := range k.running {
		k.registry.Set(name, nil)
		p.stop()
	}
	k.running = nil
}
