package local

import (
	"context"
	"path/filepath"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
)

// Dir is where the local provider of a member keeps its machines.
func Dir(dataDir string) string { return filepath.Join(dataDir, "local") }

// Kind gives the providers of the kind local. A member has only one, which it opens before it serves: see [Open].
func Kind() provider.Kind {
	return host.Kind("local", func(env provider.Env, _ *provisionrv1.Provider) (provider.Provider, error) {
		if env.Local == nil {
			return nil, provider.Errorf(provider.Invalid, "member %s runs no system containers: start it with --local", env.Member)
		}
		return startedBefore{env.Local}, nil
	})
}

// startedBefore hides the Run method of a provider that is already running.
type startedBefore struct{ provider.Provider }

// Open returns a member's provider, with its network and the default root file system in place.
func Open(ctx context.Context, env provider.Env, network *provisionrv1.Network) (*Provider, error) {
	p, err := New(host.NewSite(env, "", Dir(env.DataDir)))
	if err != nil {
		return nil, err
	}
	if _, err := p.EnsureNetwork(ctx, network); err != nil {
		return nil, err
	}
	_, err = p.Prepare(ctx)
	return p, err
}
