package driver

import (
	"cmp"
	"context"
	"slices"

	"github.com/provisionr/provisionr/server/provider"
)

// Instance is a cloud instance that was launched for a machine. A repeated launch can leave a machine with duplicate instances.
type Instance[V any] struct {
	// ID is its provider id.
	ID string
	// Ending says that its deletion has begun or is done.
	Ending bool
	// Unconfirmed says that the cloud does not show the instance yet. Only Terminate acts on such an instance.
	Unconfirmed bool
	// Raw is the provider's own representation of the instance.
	Raw V
}

// InstanceAPI is a provider's calls for existing instances.
type InstanceAPI[V any] interface {
	// FindInstances returns this cluster's instances of a machine. If there are duplicates, the instance most likely to be the original
	// comes first. providerID allows a direct lookup in clouds whose lists are eventually consistent.
	FindInstances(ctx context.Context, machineID, providerID string) ([]Instance[V], error)
	// DeleteInstance deletes an instance. If the cloud's deletion cuts the power, it calls [Guest.ShutDown] first. After an error, even
	// NotFound, the instance may still exist. If duplicate is set, the instance is not the machine's original, and the slot must not
	// inherit its legacy disks (see Disk.Legacy).
	DeleteInstance(ctx context.Context, instance V, duplicate bool) error
	// DeleteLeftovers deletes the other resources that were created for a machine, except kept disks.
	DeleteLeftovers(ctx context.Context, machineID string) error
	RestartInstance(ctx context.Context, instance V) error
	ReadConsole(ctx context.Context, instance V) (string, error)
}

// StartAPI is implemented, in addition to [InstanceAPI], by providers that set Capabilities.Start.
type StartAPI[V any] interface {
	// StartInstance starts a stopped instance. It does nothing if the instance is running or starting.
	StartInstance(ctx context.Context, instance V) error
}

// Instances implements Terminate, Prune, Restart and Console of [provider.Provider], and [provider.Starter].
type Instances[V any] struct {
	// Cascades says that the cloud deletes an instance's resources along with it. Terminate then calls DeleteLeftovers only if it finds
	// no instance.
	Cascades bool

	open func(context.Context) (InstanceAPI[V], error)
}

// NewInstances returns an Instances that calls open once per operation to get the provider's API client.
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
	leftoversDeleted := s.Cascades && len(all) > 0
	if err != nil || leftoversDeleted {
		return notFoundToUnknown(err)
	}
	return notFoundToUnknown(api.DeleteLeftovers(ctx, machineID))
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
	return notFoundToUnknown(err)
}

// Restart implements provider.Provider.
func (s Instances[V]) Restart(ctx context.Context, machineID, providerID string) error {
	api, i, err := s.findLive(ctx, machineID, providerID)
	if err != nil {
		return err
	}
	return api.RestartInstance(ctx, i.Raw)
}

// Start implements provider.Starter.
func (s Instances[V]) Start(ctx context.Context, machineID, providerID string) error {
	api, i, err := s.findLive(ctx, machineID, providerID)
	if err != nil {
		return err
	}
	starter, ok := api.(StartAPI[V])
	if !ok {
		return provider.Errorf(provider.Invalid, "cannot start machine %s: its provider has no call for that", machineID)
	}
	return notFoundToUnknown(starter.StartInstance(ctx, i.Raw))
}

// Console implements provider.Provider.
func (s Instances[V]) Console(ctx context.Context, machineID, providerID string) (string, error) {
	api, i, err := s.findOne(ctx, machineID, providerID)
	if err != nil {
		return "", err
	}
	text, err := api.ReadConsole(ctx, i.Raw)
	return provider.ConsoleTail(text, provider.ConsoleLimit), err
}

// InstanceOf returns one instance of a machine. It prefers the instance with the given provider id, and then an instance that is not
// being deleted. It returns NotFound if the machine has no instance.
func (s Instances[V]) InstanceOf(ctx context.Context, machineID, providerID string) (V, error) {
	_, i, err := s.findOne(ctx, machineID, providerID)
	return i.Raw, err
}

// findLive is like findOne, but returns NotFound if the instance is being deleted.
func (s Instances[V]) findLive(ctx context.Context, machineID, providerID string) (InstanceAPI[V], Instance[V], error) {
	api, i, err := s.findOne(ctx, machineID, providerID)
	if err == nil && i.Ending {
		err = provider.Errorf(provider.NotFound, "instance %s of machine %s was terminated", i.ID, machineID)
	}
	return api, i, err
}

// findOne returns the API client and the instance that InstanceOf describes.
func (s Instances[V]) findOne(ctx context.Context, machineID, providerID string) (InstanceAPI[V], Instance[V], error) {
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
	// A search with an empty machine ID would match every machine.
	if machineID == "" {
		return nil, nil, provider.Errorf(provider.Invalid, "the call names no machine")
	}
	if api, err = s.open(ctx); err == nil {
		all, err = api.FindInstances(ctx, machineID, providerID)
	}
	return api, all, notFoundToUnknown(err)
}

// notFoundToUnknown changes a NotFound error to Unknown. The error may be about something else, such as an endpoint, and callers must
// not conclude that a machine or disk is gone.
func notFoundToUnknown(err error) error {
	return provider.Reclassify(err, provider.Unknown, provider.NotFound)
}
