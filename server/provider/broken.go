package provider

import (
	"context"
	"iter"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Broken returns a stand-in for a provider that does not run. Every call fails with err, so its machines count as unknown. Only
// Resolve, which changes nothing, keeps the kind of err.
func Broken(err error, caps Capabilities) Provider { return broken{err, caps} }

type broken struct {
	err  error
	caps Capabilities
}

func (b broken) unknown() error { return Errorf(Unknown, "%w", b.err) }

func (b broken) List(context.Context) iter.Seq2[Instance, error] {
	return func(yield func(Instance, error) bool) { yield(Instance{}, b.unknown()) }
}

func (b broken) Resolve(context.Context, *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return nil, b.err
}

func (b broken) Launch(context.Context, LaunchRequest) (Instance, error) {
	return Instance{}, b.unknown()
}

func (b broken) Terminate(context.Context, string, string) error { return b.unknown() }
func (b broken) Restart(context.Context, string, string) error   { return b.unknown() }
func (b broken) Start(context.Context, string, string) error     { return b.unknown() }
func (b broken) Prune(context.Context, string, string) error     { return b.unknown() }

func (b broken) EnsureNetwork(context.Context, *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return nil, b.unknown()
}

func (b broken) Console(context.Context, string, string) (string, error) { return "", b.unknown() }
func (b broken) Capabilities() Capabilities                              { return b.caps }

func (b broken) KeptDisks(context.Context, string) ([]*provisionrv1.KeptDisk, error) {
	return nil, b.unknown()
}

func (b broken) GrowKeptDisk(context.Context, string, uint32) error { return b.unknown() }
func (b broken) DeleteKeptDisk(context.Context, string) error       { return b.unknown() }

func (b broken) Capture(context.Context, Capture) (*provisionrv1.BakedImage, error) {
	return nil, b.unknown()
}
func (b broken) Images(context.Context) ([]*provisionrv1.BakedImage, error) { return nil, b.unknown() }
func (b broken) DeleteImage(context.Context, string) error                  { return b.unknown() }
