package local

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/host"
	"github.com/provisionr/provisionr/server/provider/host/files"
)

// Dir is where the local provider of a member keeps its machines.
func Dir(dataDir string) string { return filepath.Join(dataDir, "local") }

const backupsName = "backups"

// BackupsDir is where the local providers of a member keep a repository for each pool.
func BackupsDir(dataDir string) string { return filepath.Join(Dir(dataDir), backupsName) }

// FurtherDir has a directory for each further local provider of a member, by name.
func FurtherDir(dataDir string) string { return filepath.Join(dataDir, "locals") }

// Kind gives the providers of the kind local. A member opens its first before it serves: see [Open].
func Kind() provider.Kind {
	return host.Kind("local", func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		if env.Local == nil {
			return nil, provider.Errorf(provider.Invalid, "member %s runs no system containers: start it with --local", env.Member)
		}
		name := p.GetMetadata().GetName()
		switch first, err := claimFirst(env.DataDir, name); {
		case err != nil:
			return nil, err
		case first == name:
			images, _ := env.Local.(provider.Imager)
			return startedBefore{env.Local, images}, nil
		}
		further, err := New(host.NewSite(env, name, filepath.Join(FurtherDir(env.DataDir), name)))
		if err != nil {
			return nil, err
		}
		further.first = Dir(env.DataDir)
		return further, nil
	})
}

// claimFirst returns the name of the Provider that has the machines in [Dir]. That is the first one that asks, for good.
func claimFirst(dataDir, name string) (string, error) {
	path := filepath.Join(Dir(dataDir), "provider")
	first, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return name, files.Write(path, []byte(name))
	}
	return string(first), err
}

// startedBefore hides the Run method of a provider that is already running.
type startedBefore struct {
	provider.Provider
	provider.Imager
}

func (s startedBefore) Start(ctx context.Context, machineID, providerID string) error {
	return provider.Start(ctx, s.Provider, machineID, providerID)
}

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
