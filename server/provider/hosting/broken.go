package hosting

import (
	"context"
	"iter"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// broken stands in for a provider that could not be created. Every call fails with the cause, so its machines count as unknown.
type broken struct {
	err  error
	caps provider.Capabilities
}

func (b broken) unknown() error { return provider.Errorf(provider.Unknown, "%w", b.err) }

func (b broken) List(context.Context) iter.Seq2[provider.Instance, error] {
	return func(yield func(provider.Instance, error) bool) { yield(provider.Instance{}, b.unknown()) }
}

func (b broken) Resolve(context.Context, *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return nil, provider.Errorf(provider.Invalid, "%w", b.err)
}

func (b broken) Launch(context.Context, provider.LaunchRequest) (provider.Instance, error) {
	return provider.Instance{}, b.unknown()
}

func (b broken) Terminate(context.Context, string, string) error { return b.unknown() }
func (b broken) Restart(context.Context, string, string) error   { return b.unknown() }
func (b broken) Prune(context.Context, string, string) error     { return b.unknown() }

func (b broken) EnsureNetwork(context.Context, *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return nil, b.unknown()
}

func (b broken) Console(context.Context, string, string) (string, error) { return "", b.unknown() }
func (b broken) Capabilities() provider.Capabilities                     { return b.caps }
