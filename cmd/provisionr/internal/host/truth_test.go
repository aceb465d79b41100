package host

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/e2e/support/depth"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/qemu"
	"github.com/provisionr/provisionr/server/provider/static"
)

// testCluster is a real server whose machines are simulated, with the real agent in each.
type testCluster struct {
	t         *testing.T
	members   provisionrv1.ClusterServiceClient
	manifests provisionrv1.ManifestServiceClient
	pools     provisionrv1.PoolServiceClient
}

func startCluster(t *testing.T) *testCluster {
	agents := t.TempDir()
	for _, name := range []string{"provisionr-agent-amd64", "provisionr-wireguard-amd64"} {
		if err := os.WriteFile(filepath.Join(agents, name), []byte(name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	ready, admin := make(chan struct{}), make(chan server.Credentials, 1)
	c := server.Config{
		Name: "a", DataDir: t.TempDir(), CacheDir: t.TempDir(), AgentDir: agents, Advertise: "127.0.0.1", Bootstrap: true,
		Listen: []netip.Addr{netip.MustParseAddr("127.0.0.1")}, Logger: slog.New(slog.DiscardHandler), Version: "v1",
		Ports: server.Ports{API: porttest.Reserve(t), Agent: porttest.Reserve(t), Member: porttest.Reserve(t), DNS: porttest.Reserve(t)},
		Admin: func(c server.Credentials) error { admin <- c; return nil }, Ready: func() { close(ready) },
		Kinds: []provider.Kind{local.Kind(), qemu.Kind(), SimKind(), static.Kind()},
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- server.Run(ctx, c) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the server ended: %v", err)
		}
	})
	select {
	case <-ready:
	case err := <-ended:
		ended <- nil
		t.Fatalf("the server ended: %v", err)
	}
	conn := dialAdmin(t, c.Ports.API, <-admin)
	return &testCluster{t, provisionrv1.NewClusterServiceClient(conn), provisionrv1.NewManifestServiceClient(conn), provisionrv1.NewPoolServiceClient(conn)}
}

func dialAdmin(t *testing.T, port uint16, c server.Credentials) *grpc.ClientConn {
	certificate, err := tls.X509KeyPair(c.Certificate, c.Key)
	if err != nil {
		t.Fatal(err)
	}
	roots, err := pki.ParseCerts(c.Roots)
	if err != nil {
		t.Fatal(err)
	}
	config, err := pki.ClientTLS(pki.ClientConfig{
		Certificate: func() (*tls.Certificate, error) { return &certificate, nil }, Protocols: []string{"h2"},
		Roots: func() []*x509.Certificate { return roots },
	})
	if err != nil {
		t.Fatal(err)
	}
	conn, err := grpc.NewClient(fmt.Sprintf("passthrough:///127.0.0.1:%d", port), grpc.WithTransportCredentials(credentials.NewTLS(config)))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// apply applies a manifest.
func (c *testCluster) apply(manifest string) {
	c.t.Helper()
	objects, err := spec.Parse("test.yaml", []byte(manifest))
	if err != nil {
		c.t.Fatal(err)
	}
	if _, err := c.manifests.Apply(c.t.Context(), &provisionrv1.ApplyRequest{Objects: objects}); err != nil {
		c.t.Fatal(err)
	}
}

// awaitPoolState long-polls the pools until all are in the state, and passes each version of each pool to seen.
func (c *testCluster) awaitPoolState(state string, seen func(*provisionrv1.Pool)) {
	c.t.Helper()
	poll := &provisionrv1.ListPoolsRequest{Wait: durationpb.New(time.Second)}
	for deadline := time.Now().Add(3 * time.Minute); ; {
		r, err := c.pools.ListPools(c.t.Context(), poll)
		if err != nil {
			c.t.Fatal(err)
		}
		poll.Index = r.GetVersion().GetIndex()
		others := 0
		var last *provisionrv1.Pool
		for _, p := range r.GetPools() {
			if seen(p); p.GetStatus().GetState() != state {
				others, last = others+1, p
			}
		}
		if others == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.t.Fatalf("%d pools are not %s; %s: %v", others, state, last.GetMetadata().GetName(), last.GetStatus())
		}
	}
}

// cloud is a provider of simulated machines, with a network.
const cloud = `apiVersion: provisionr/v1
kind: Provider
metadata: {name: cloud}
spec: {sim: {owner: a, boot: 10ms, latency: 1ms, consistency: 10ms}}
---
apiVersion: provisionr/v1
kind: Network
metadata: {name: cloud}
spec: {provider: cloud, cidr: 127.93.7.0/24, managed: true}
`

// ListMembers reports how many agents are connected to each server.
func TestMembersShowTheirAgents(t *testing.T) {
	c := startCluster(t)
	c.apply(cloud + `---
apiVersion: provisionr/v1
kind: Pool
metadata: {name: p}
spec: {size: 2, provider: cloud, network: cloud, os: {distribution: debian, release: "12"}}
`)
	c.awaitPoolState("ready", func(*provisionrv1.Pool) {})
	r, err := c.members.ListMembers(t.Context(), &provisionrv1.ListMembersRequest{})
	if err != nil || len(r.GetMembers()) != 1 || r.GetMembers()[0].GetSessions() != 2 {
		t.Errorf("got %v, %v; want one server with 2 sessions", r, err)
	}
}

// The manifest that the end-to-end tests launch on every other provider must also become ready on simulated machines.
func TestEverywhere(t *testing.T) {
	pool, err := os.ReadFile("../../../../e2e/machines/testdata/everywhere.yaml")
	if err != nil {
		t.Fatal(err)
	}
	c := startCluster(t)
	c.apply(cloud + "---\n" + strings.NewReplacer("PROVIDER", "cloud", "NETWORK", "cloud").Replace(string(pool)))
	c.awaitPoolState("ready", func(*provisionrv1.Pool) {})
}

// A change that does not affect the machines leaves their pools ready. After a change that fails on the machines, a pool is never
// reported as ready, not even for a moment.
func TestReadyIsTrue(t *testing.T) {
	t.Parallel()
	// Use many pools, because each is one more chance to catch a wrong status that lasts only briefly.
	tries := 20
	if !depth.Full() {
		tries = 4
	}
	c := startCluster(t)
	pools := func(more string) (all string) {
		for i := range tries {
			all += fmt.Sprintf("---\napiVersion: provisionr/v1\nkind: Pool\nmetadata: {name: p%d}\nspec:\n  size: 1\n  provider: cloud\n"+
				"  network: cloud\n  os: {distribution: debian, release: \"12\"}\n%s", i, more)
		}
		return all
	}
	ignore := func(*provisionrv1.Pool) {}
	c.apply(cloud + pools(""))
	c.awaitPoolState("ready", ignore)
	// This setting concerns only the servers.
	c.apply(pools("  safety: {silentAfter: 5m}\n"))
	c.awaitPoolState("ready", ignore)
	// This file cannot be written, because /etc/passwd is not a directory.
	c.apply(pools("  files: [{path: /etc/passwd/below, content: x}]\n"))
	c.awaitPoolState("degraded", func(p *provisionrv1.Pool) {
		if p.GetStatus().GetState() == "ready" || p.GetStatus().GetReady() > 0 {
			t.Fatalf("%s: the change fails, and the pool is %v", p.GetMetadata().GetName(), p.GetStatus())
		}
	})
}
