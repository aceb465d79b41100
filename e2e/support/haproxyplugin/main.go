// Haproxyplugin is a provider plugin for tests. Its machines come from the "local" provider, and its load balancers are the backends of
// an HAProxy on this host. To try it, run this as root in the checkout, after `make test-prerequisites build`:
//
//	go build -o /tmp/lab/plugin ./e2e/support/haproxyplugin
//	ip link add lab up type bridge && ip address add 10.215.1.1/32 dev lab
//	haproxy -C /tmp/lab -f $PWD/e2e/support/haproxyplugin/haproxy.cfg &
//	bin/provisionr dev --data /tmp/lab/data --no-local --dns-port 5354 --network-host lab=10.215.1.1 --plugin haproxy=/tmp/lab/plugin &
//	until [ -e /tmp/lab/data/ready ]; do sleep 1; done
//	bin/provisionr apply -f e2e/support/haproxyplugin/lab.yaml
//	curl 127.0.0.1:8404/ 127.0.0.1:8404/slow '127.0.0.1:8404/stats;csv'
//
// To clean up, stop HAProxy, and run `bin/provisionr dev down --data /tmp/lab/data` and `ip link delete lab`.
package main

import (
	"context"
	"os"
	"path/filepath"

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

type balancedProvider struct {
	provider.Provider
	provider.Starter
	provider.Balancer
}

func open(c plugin.Config) (provider.Provider, error) {
	socket, data := c.Settings["socket"], c.Settings["data"]
	if socket == "" || data == "" {
		return nil, provider.Errorf(provider.Invalid, "set socket to HAProxy's runtime API, and data to the server's data directory")
	}
	dir := filepath.Join(local.FurtherDir(data), c.Name) // `dev down` removes the machines that it finds there.
	machines, err := local.New(local.Config{ClusterID: c.ClusterID, Name: c.Name, DataDir: dir, Logger: c.Logger})
	if err != nil {
		return nil, err
	}
	go func() { // It ends with the process.
		c.Logger.Error("cannot serve the networks", "err", machines.Run(context.Background()))
	}()
	return balancedProvider{machines, machines, haproxy{socket}}, nil
}
