//go:build machine

package harness

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// StartClusterWithMirror starts a cluster whose machines download packages through a proxy, which fails every request while off is
// true. The cluster bakes no images, so that each machine installs its packages itself.
func StartClusterWithMirror(t testing.TB) (c *Cluster, off *atomic.Bool) {
	c, off = StartCluster(t), new(atomic.Bool)
	c.DisableBaking()
	c.DrainQuickly()
	listener, err := net.Listen("tcp", c.Subnet.Gateway()+":0")
	if err != nil {
		t.Fatal(err)
	}
	cache := &url.URL{Scheme: "http", Host: c.Subnet.Gateway() + ":3142"}
	relay := &httputil.ReverseProxy{Rewrite: func(*httputil.ProxyRequest) {}, Transport: &http.Transport{Proxy: http.ProxyURL(cache)}}
	serve := func(w http.ResponseWriter, r *http.Request) {
		if off.Load() {
			http.Error(w, "the mirror is switched off", http.StatusServiceUnavailable)
			return
		}
		relay.ServeHTTP(w, r)
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	t.Cleanup(server.Close)
	const network = `{apiVersion: provisionr/v1, kind: Network, metadata: {name: local},
  spec: {provider: local, cidr: %s, gateway: %s, managed: true, httpProxy: %q}}`
	c.CLI("apply", "--yes", "-f", c.WriteManifest(fmt.Sprintf(network, c.Subnet.CIDR(), c.Subnet.Gateway(), server.URL)))
	return c, off
}

// InstalledPackages returns dpkg-query's list of the packages on the machine in a slot.
func (c *Cluster) InstalledPackages(slot string) string {
	c.T.Helper()
	return c.CLI("exec", slot, "--", "dpkg-query", "--show")
}

// ExpectPackages checks that a pool is proven, and that InstalledPackages returns want for all its machines.
func (c *Cluster) ExpectPackages(want, pool string) {
	c.T.Helper()
	c.WaitProven(pool)
	for slot := range c.MachinesBySlot(pool) {
		if diff := cmp.Diff(want, c.InstalledPackages(slot)); diff != "" {
			c.T.Errorf("the packages of %s differ (-want +got):\n%s", slot, diff)
		}
	}
}
