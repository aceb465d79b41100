package driver

import (
	"cmp"
	"context"
	"slices"

	"github.com/provisionr/provisionr/server/provider"
)

// Instance is one of a machine's instances.
type Instance[V any] struct {
	// ID is its provider id.
	ID string
	// Ending says that its deletion has begun or is done.
	Ending bool
	// Unconfirmed says that the cloud does not show it yet. Only Terminate counts it.
	Unconfirmed bool
	// Raw is the provider's own.
	Raw V
}

// InstanceAPI is a provider's calls for existing instances.
type InstanceAPI[V any] interface {
	// FindInstances returns this cluster's instances of a machine, the likeliest original first. providerID may help where lists lag.
	FindInstances(ctx context.Context, machineID, providerID string) ([]Instance[V], error)
	// DeleteInstance calls [Guest.ShutDown] first if deletion cuts the power. After an error, even NotFound, the instance may still
	// exist. The slot must not inherit legacy disks from a duplicate.
	DeleteInstance(ctx context.Context, instance V, duplicate bool) error
	// DeleteLeftovers deletes what else was made for a machine, except kept disks.
	DeleteLeftovers(ctx context.Context, machineID string) error
	RestartInstance(ctx context.Context, instance V) error
	ReadConsole(ctx context.Context, instance V) (string, error)
}

// StartAPI is the further call of an [InstanceAPI] whose provider sets Capabilities.Start.
type StartAPI[V any] interface {
	// StartInstance does nothing to an instance that is running or starting.
	StartInstance(ctx context.Context, instance V) error
}

// Instances implements Terminate, Prune, Restart and Console of [provider.Provider], and [provider.Starter].
type Instances[V any] struct {
	// Cascades says that the cloud deletes an instance's resources with it, so that only a call that finds no instance looks for leftovers.
	Cascades bool

	open func(context.Context) (InstanceAPI[V], error)
}

// NewInstances builds on a provider's calls. It calls open once for each operation.
func NewInstances[V any, A InstanceAPI[V]](open func(context.Context) (A, error)) Instances[V] {
	return Instances[V]{open: func(ctx context.Context) (InstanceAPI[V], error) { return open(ctx) }}
}

// Terminate implements provider.Provider.
func (s Instances[V]) Terminate(ctx context.Context, machineID, providerID string) error {
	api, all, err := s.find(ctx, machineID, providerID)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(i Instance[V]) bool { return i.Ending })
	for n, i := range all {
		err = cmp.Or(err, api.DeleteInstance(ctx, i.Raw, n > 0))
	}
	if err != nil || s.Cascades && len(all) > 0 {
		return notAbsent(err)
	}
	return notAbsent(api.DeleteLeftovers(ctx, machineID))
}

// Prune implements provider.Provider.
func (s Instances[V]) Prune(ctx context.Context, machineID, keep string) error {
	api, all, err := s.find(ctx, machineID, keep)
	if err != nil {
		return err
	}
	all = slices.DeleteFunc(all, func(i Instance[V]) bool { return i.Ending || i.Unconfirmed })
	if !slices.ContainsFunc(all, func(i Instance[V]) bool { return i.ID == keep }) {
		return provider.Errorf(provider.Unknown, "cannot prune machine %s: its instance %s was not found", machineID, keep)
	}
	for _, i := range all {
		if i.ID != keep {
			err = cmp.Or(err, api.DeleteInstance(ctx, i.Raw, true))
		}
	}
	return notAbsent(err)
}

// Restart implements provider.Provider.
func (s Instances[V]) Restart(ctx context.Context, machineID, providerID string) error {
	api, i, err := s.existing(ctx, machineID, providerID)
	if err != nil {
		return err
	}
	return api.RestartInstance(ctx, i.Raw)
}

// Start implements provider.Starter.
func (s Instances[V]) Start(ctx context.Context, machineID, providerID string) error {
	api, i, err := s.existing(ctx, machineID, providerID)
	if err != nil {
		return err
	}
	starter, ok := api.(StartAPI[V])
	if !ok {
		return provider.Errorf(provider.Invalid, "cannot start machine %s: its provider has no call for that", machineID)
	}
	return notAbsent(starter.StartInstance(ctx, i.Raw))
}

// Console implements provider.Provider.
func (s Instances[V]) Console(ctx context.Context, machineID, providerID string) (string, error) {
	api, i, err := s.one(ctx, machineID, providerID)
	if err != nil {
		return "", err
	}
	text, err := api.ReadConsole(ctx, i.Raw)
	return provider.ConsoleTail(text, provider.ConsoleLimit), err
}

// InstanceOf returns a machine's instance with the provider id, or else a live one, or else any. It returns NotFound if there is none.
func (s Instances[V]) InstanceOf(ctx context.Context, machineID, providerID string) (V, error) {
	_, i, err := s.one(ctx, machineID, providerID)
	return i.Raw, err
}

// existing returns the instance that InstanceOf would, or NotFound if that is being deleted.
func (s Instances[V]) existing(ctx context.Context, machineID, providerID string) (InstanceAPI[V], Instance[V], error) {
	api, i, err := s.one(ctx, machineID, providerID)
	if err == nil && i.Ending {
		err = provider.Errorf(provider.NotFound, "instance %s of machine %s was terminated", i.ID, machineID)
	}
	return api, i, err
}

func (s Instances[V]) one(ctx context.Context, machineID, providerID string) (InstanceAPI[V], Instance[V], error) {
	api, all, err := s.find(ctx, machineID, providerID)
	if err != nil {
		return nil, Instance[V]{}, err
	}
	all = slices.DeleteFunc(all, func(i Instance[V]) bool { return i.Unconfirmed })
	if len(all) == 0 {
		return nil, Instance[V]{}, provider.Errorf(provider.NotFound, "machine %s has no instance", machineID)
	}
	n := slices.IndexFunc(all, func(i Instance[V]) bool { return i.ID == providerID })
	if n < 0 {
		n = slices.IndexFunc(all, func(i Instance[V]) bool { return !i.Ending })
	}
	return api, all[max(0, n)], nil
}

func (s Instances[V]) find(ctx context.Context, machineID, providerID string) (api InstanceAPI[V], all []Instance[V], err error) {
	// To a search, no machine means every machine.
	if machineID == "" {
		return nil, nil, provider.Errorf(provider.Invalid, "the call names no machine")
	}
	if api, err = s.open(ctx); err == nil {
		all, err = api.FindInstances(ctx, machineID, providerID)
	}
	return api, all, notAbsent(err)
}

// notAbsent keeps a NotFound about something else, such as an endpoint, from passing for the absence of a machine or disk.
func notAbsent(err error) error { return provider.Reclassify(err, provider.Unknown, provider.NotFound) }
