package released

import (
	"bytes"
	"context"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/provisionr/provisionr/agent/simulated"
	"github.com/provisionr/provisionr/e2e/support/porttest"
	"github.com/provisionr/provisionr/internal/api/contexts"
	"github.com/provisionr/provisionr/server"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/provider/static"
)

var loopback = netip.MustParseAddr("127.0.0.1")

// A member is a Provisionr server that runs inside the test process, on a new data directory or on one recorded by an earlier release.
type member struct {
	*testing.T
	ports server.Ports
	// startReconciling lets the server start making changes by itself. Until then it only answers requests.
	startReconciling func()
	// stop stops the server and waits for it to exit.
	stop func()
}

// start runs a server on the data directory dir, creating a cluster if dir has none, and returns when the server is ready. The server's
// simulated machines store their files in the directory machines.
func start(t *testing.T, dir, machines string) *member {
	t.Helper()
	m := &member{T: t, ports: server.Ports{API: porttest.Reserve(t), Agent: porttest.Reserve(t), Member: porttest.Reserve(t), DNS: porttest.Reserve(t)}}
	agents := t.TempDir()
	for _, name := range []string{"provisionr-agent-amd64", "provisionr-wireguard-amd64"} {
		if err := os.WriteFile(filepath.Join(agents, name), []byte(name), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithCancel(t.Context())
	acting, act := context.WithCancel(ctx)
	ready, ended := make(chan struct{}), make(chan error, 1)
	c := server.Config{
		Name: "s1", DataDir: dir, CacheDir: t.TempDir(), AgentDir: agents, Advertise: "127.0.0.1", Listen: []netip.Addr{loopback},
		Ports: m.ports, Version: "test", Logger: slog.New(slog.NewTextHandler(t.Output(), nil)), Bootstrap: true,
		HoldFeatureLevel: true,
		// No machine of the network "rack" ever connects, but the server rejects a pool unless it has an address for the pool's
		// network.
		NetworkHosts: map[string]string{"rack": "10.78.0.1"},
		Admin:        func(server.Credentials) error { return nil },
		Ready:        func() { close(ready); <-acting.Done() },
		Kinds: []provider.Kind{static.Kind(), sim.Kind(func(ctx context.Context, m sim.Machine) error {
			return simulated.Run(ctx, simulated.Machine{UserData: m.UserData, Version: "test", Dir: machines})
		})},
	}
	go func() { ended <- server.Run(ctx, c); close(ended) }()
	m.startReconciling = act
	m.stop = func() {
		cancel()
		if err := <-ended; err != nil {
			t.Errorf("the server: %v", err)
		}
	}
	t.Cleanup(m.stop)
	select {
	case <-ready:
	case err := <-ended:
		t.Fatalf("the server ended: %v", err)
	}
	m.configureCLI(filepath.Join(dir, "identity"))
	return m
}

// configureCLI makes the CLI authenticate with the server's own certificate, because recorded user certificates expire within a year.
func (m *member) configureCLI(identity string) {
	m.Helper()
	path := filepath.Join(m.TempDir(), "config.yaml")
	m.Setenv("PROVISIONR_CONFIG", path)
	if err := contexts.Set(path, contexts.Context{
		Name: "test", Servers: []string{netip.AddrPortFrom(loopback, m.ports.API).String()}, CAFile: filepath.Join(identity, "roots.pem"),
		Certificate: filepath.Join(identity, "cert.pem"), Key: filepath.Join(identity, "key.pem"),
	}, true); err != nil {
		m.Fatal(err)
	}
}

// runWithStdin runs the CLI against the member.
func (m *member) runWithStdin(in string, args ...string) string {
	m.Helper()
	return runCLI(m.T, in, args...)
}

// runCLI runs the CLI with args, and with in as its standard input. It returns the output, and fails the test if the command fails.
func runCLI(t *testing.T, in string, args ...string) string {
	t.Helper()
	var out, stderr bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	root := commandLine(strings.NewReader(in), &out, &stderr)
	root.SetArgs(args)
	if err := root.ExecuteContext(ctx); err != nil {
		t.Fatalf("provisionr %s: %v\n%s%s", strings.Join(args, " "), err, out.String(), stderr.String())
	}
	return out.String()
}
