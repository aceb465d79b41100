package provider

import (
	"context"
	"iter"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Broken returns a placeholder for a provider that is not running. Every call fails with err, wrapped as an Unknown error so that
// callers do not conclude that the provider's machines are gone. Only Resolve, which changes nothing, returns err with its original
// kind.
func Broken(err error, caps Capabilities) Provider { return broken{err, caps} }

type broken struct {
	err  error
	caps Capabilities
}

func (b broken) unknownError() error { return Errorf(Unknown, "%w", b.err) }

func (b broken) List(context.Context) iter.Seq2[Instance, error] {
	return func(yield func(Instance, error) bool) { yield(Instance{}, b.unknownError()) }
}

func (b broken) Resolve(context.Context, *provisionrv1.Wish) (*provisionrv1.Offer, error) {
	return nil, b.err
}

func (b broken) Launch(context.Context, LaunchRequest) (Instance, error) {
	return Instance{}, b.unknownError()
}

func (b broken) Terminate(context.Context, string, string) error { return b.unknownError() }
func (b broken) Restart(context.Context, string, string) error   { return b.unknownError() }
func (b broken) Start(context.Context, string, string) error     { return b.unknownError() }
func (b broken) Prune(context.Context, string, string) error     { return b.unknownError() }

func (b broken) EnsureNetwork(context.Context, *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	return nil, b.unknownError()
}

func (b broken) Console(context.Context, string, string) (string, error) { return "", b.unknownError() }
func (b broken) Capabilities() Capabilities                              { return b.caps }

func (b broken) KeptDisks(context.Context, string) ([]*provisionrv1.KeptDisk, error) {
	return nil, b.unknownError()
}

func (b broken) GrowKeptDisk(context.Context, string, uint32) error { return b.unknownError() }
func (b broken) DeleteKeptDisk(context.Context, string) error       { return b.unknownError() }

func (b broken) Capture(context.Context, Capture) (*provisionrv1.BakedImage, error) {
	return nil, b.unknownError()
}
func (b broken) Images(context.Context) ([]*provisionrv1.BakedImage, error) {
	return nil, b.unknownError()
}
func (b broken) DeleteImage(context.Context, string) error { return b.unknownError() }
