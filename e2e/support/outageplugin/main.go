// Outageplugin is a provider plugin for tests. It simulates a cloud whose API fails while its machines keep running. The machines come
// from the "local" provider.
//
// It has two settings. "data" is the server's data directory. "downWhile" is a path: the API is down while that file exists.
package main

import (
	"context"
	"iter"
	"os"
	"path/filepath"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/plugin"
)

func main() {
	if len(os.Args) > 1 && os.Args[1] == local.InitCommand {
		os.Exit(local.Init(os.Args[2:]))
	}
	plugin.Serve(open)
}

func open(c plugin.Config) (provider.Provider, error) {
	dir := filepath.Join(local.FurtherDir(c.Settings["data"]), c.Name) // `dev down` removes the machines that it finds there.
	machines, err := local.New(local.Config{ClusterID: c.ClusterID, Name: c.Name, DataDir: dir, Logger: c.Logger})
	if err != nil {
		return nil, err
	}
	go func() { // It ends with the process.
		c.Logger.Error("cannot serve the networks", "err", machines.Run(context.Background()))
	}()
	return cloud{machines, machines, c.Settings["downWhile"]}, nil
}

// cloud wraps a provider. During an outage it fails only the calls that an idle pool makes. A restart or termination would succeed, so
// that the test notices if the server wrongly requests one.
type cloud struct {
	provider.Provider
	provider.Starter
	downWhile string
}

func (c cloud) outage() error {
	if _, err := os.Stat(c.downWhile); err == nil {
		return provider.Errorf(provider.Unknown, "503 Service Unavailable")
	}
	return nil
}

func (c cloud) List(ctx context.Context) iter.Seq2[provider.Instance, error] {
	if err := c.outage(); err != nil {
		return provider.ListAll(func() ([]provider.Instance, error) { return nil, err })
	}
	return c.Provider.List(ctx)
}

// EnsureNetwork hides the host's proxy, time server and resolvers, which a cloud's machines would not have.
func (c cloud) EnsureNetwork(ctx context.Context, network *provisionrv1.Network) (*provisionrv1.NetworkSpec, error) {
	if err := c.outage(); err != nil {
		return nil, err
	}
	spec, err := c.Provider.EnsureNetwork(ctx, network)
	if err == nil {
		spec.HttpProxy, spec.NtpServers, spec.DnsServers = "", nil, nil
	}
	return spec, err
}
