package providercheck

import (
	"context"
	"sync"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
)

const (
	// Timeout limits the provider calls for one pool, or one question.
	Timeout = 15 * time.Second
	// maxAsked limits the concurrent inquiries.
	maxAsked = 8
)

// Providers finds providers wherever they run.
type Providers interface {
	Provider(name string) (provider.Provider, error)
	// Trial builds a provider from an object that is not applied yet, for use until ctx ends. It fails with kind Unsupported if that
	// would change a host.
	Trial(ctx context.Context, object *provisionrv1.Provider) (provider.Provider, error)
}

// Desk puts questions to providers. Every field is required.
type Desk struct {
	Providers Providers
	// Seed returns the server addresses and pins for the user-data of a network's machines.
	Seed func(*state.Snapshot, *provisionrv1.Network) (*provisionrv1.Seed, error)
}

// Provider returns a running provider, or an error of kind Conflict if it reaches another account than the recorded one.
func (d *Desk) Provider(ctx context.Context, snapshot *state.Snapshot, name string) (provider.Provider, error) {
	p, err := d.Providers.Provider(name)
	if err != nil || snapshot.Provider(name).GetStatus() == nil {
		return p, err
	}
	account, err := provider.AccountOf(ctx, p)
	if err != nil {
		return nil, err
	}
	return p, state.WrongAccount(snapshot.Provider(name), account)
}

// inParallel calls f for all items, at most maxAsked at a time.
func inParallel[T any](items []T, f func(int, T)) {
	var running sync.WaitGroup
	places := make(chan struct{}, maxAsked)
	for i, item := range items {
		places <- struct{}{}
		running.Go(func() {
			defer func() { <-places }()
			f(i, item)
		})
	}
	running.Wait()
}
