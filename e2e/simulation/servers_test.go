//go:build simulation

package simulation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"

	"github.com/provisionr/provisionr/dnsserver/zone"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/sim"
	"github.com/provisionr/provisionr/server/state"
)

// raftTimeout is six times the real one, because heartbeats would otherwise take most of the CPU time.
const raftTimeout = 3 * time.Second

// member is one Provisionr server in the simulation. It runs the real server code in this process, on the simulated network, and keeps
// its identity across crashes and restarts.
type member struct {
	*simulation
	address netip.Addr
	config  server.Config
	api     *grpc.ClientConn

	// process is nil while the server is down.
	process *endpoint
	cancel  context.CancelFunc
	ended   chan struct{}
	// diskFailed and inMaintenance allow the current process to exit by itself.
	diskFailed, inMaintenance bool

	store *state.Store
	zones *zone.Set
}

func (w *simulation) startCluster() {
	programs := w.t.TempDir()
	for _, name := range []string{"provisionr-agent-amd64", "provisionr-wireguard-amd64"} {
		w.check(os.WriteFile(filepath.Join(programs, name), []byte(name), 0o600))
	}
	var admin server.Credentials
	for i := range byte(3) {
		name, address := fmt.Sprint("s", i+1), netip.AddrFrom4([4]byte{127, 90, 0, i + 1})
		m := &member{simulation: w, address: address, config: server.Config{
			Name: name, DataDir: w.t.TempDir(), CacheDir: programs, AgentDir: programs, Version: "simulated",
			Listen: []netip.Addr{address}, Advertise: address.String(), Logger: w.log.With("at", name),
			Bootstrap: i == 0, Admin: func(c server.Credentials) error { admin = c; return nil },
		}}
		if i > 0 {
			m.config.JoinToken, m.config.JoinAddress = w.joinToken(), w.members[0].apiAddress()
		}
		w.members = append(w.members, m)
		m.start()
		time.Sleep(10 * time.Second)
		synctest.Wait()
		m.dialAPI(admin)
	}
}

func (m *member) apiAddress() string { return m.address.String() + ":7443" }

func (m *member) dialAPI(admin server.Credentials) {
	certificate, err := tls.X509KeyPair(admin.Certificate, admin.Key)
	m.check(err)
	roots, err := pki.ParseCerts(admin.Roots)
	m.check(err)
	config, err := pki.ClientTLS(pki.ClientConfig{
		Certificate: func() (*tls.Certificate, error) { return &certificate, nil }, Roots: func() []*x509.Certificate { return roots },
	})
	m.check(err)
	m.api, err = grpc.NewClient("passthrough:///"+m.apiAddress(), grpc.WithTransportCredentials(credentials.NewTLS(config)),
		grpc.WithContextDialer(m.net.attach(netip.MustParseAddr("127.90.0.100")).dial),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.Config{BaseDelay: time.Second, Multiplier: 1, MaxDelay: time.Second}, MinConnectTimeout: time.Minute}))
	m.check(err)
}

// lastingCloud wraps a simulated provider so that stopping a server does not shut down the cloud.
type lastingCloud struct{ *sim.Provider }

func (lastingCloud) Run(context.Context) error { return nil }

func (w *simulation) startServers() {
	for _, m := range w.members {
		m.start()
	}
}

func (m *member) start() {
	if m.process != nil && m.process.dead {
		m.stop()
	}
	if m.process != nil {
		return
	}
	process, config := m.net.attach(m.address), m.config
	kind := sim.Kind(nil)
	kind.New = func(env provider.Env, p *provisionrv1.Provider) (provider.Provider, error) {
		return lastingCloud{m.clouds[p.GetMetadata().GetName()].Provider(env.ClusterID)}, nil
	}
	config.Kinds = []provider.Kind{kind}
	config.Simulation = server.Simulation{
		Listen: process.listen,
		Dial:   func(ctx context.Context, _, address string) (net.Conn, error) { return process.dial(ctx, address) },
		Zones:  func(set *zone.Set) { m.checkZones(m.zones, set); m.zones = set },
		Raft:   m.adjustRaft, FleetInterval: raftTimeout,

		AuditPlans: func(difference string) { m.simulation.t.Error(difference) },
	}
	ctx, cancel := context.WithCancel(context.Background())
	m.process, m.cancel, m.ended, m.zones, m.diskFailed = process, cancel, make(chan struct{}), nil, false
	go func() {
		defer close(m.ended)
		err := server.Run(ctx, config)
		config.Logger.Info("the server has ended", "error", err)
		if ctx.Err() == nil && !m.diskFailed && !m.inMaintenance {
			m.violation("%s ended by itself: %v", config.Name, err)
		}
		process.kill()
		if m.process = nil; config.DataDir != m.config.DataDir {
			m.check(os.RemoveAll(config.DataDir))
		}
	}()
}

// stop asks the server to end and waits for that.
func (m *member) stop() {
	m.cancel()
	select {
	case <-m.ended:
	case <-time.After(5 * time.Minute):
		panic(m.config.Name + " does not stop")
	}
}

func (m *member) adjustRaft(c *consensus.Config) {
	m.store = c.Store
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaseTimeout, c.CommitInterval = raftTimeout, raftTimeout, raftTimeout, raftTimeout/6
	// Take Raft snapshots very often, so that a server that was down briefly must catch up from a snapshot.
	c.SnapshotThreshold = []uint64{128, 16, 2}[*seed%3]
	go m.checkHistory(c.Store, m.ended)
}

// kill crashes the server. Goroutines cannot be killed, so they lose their network and stop in an orderly way, and the next start
// uses a copy of the files as they are now.
func (m *member) kill() {
	if m.process == nil || m.process.dead {
		return
	}
	m.config.Logger.Info("the server crashes")
	abandoned := m.config.DataDir
	m.config.DataDir = m.t.TempDir()
	m.check(os.CopyFS(m.config.DataDir, os.DirFS(abandoned)))
	m.process.kill()
	m.cancel()
}

// state returns the newest state that any server has.
func (w *simulation) state() *state.Snapshot {
	newest := w.members[0].store.Read()
	for _, m := range w.members[1:] {
		if s := m.store.Read(); s.Version().GetIndex() > newest.Version().GetIndex() {
			newest = s
		}
	}
	return newest
}
