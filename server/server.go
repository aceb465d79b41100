package server

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/api"
	"github.com/provisionr/provisionr/server/audit"
	"github.com/provisionr/provisionr/server/backup"
	"github.com/provisionr/provisionr/server/boot"
	"github.com/provisionr/provisionr/server/ca"
	"github.com/provisionr/provisionr/server/consensus"
	"github.com/provisionr/provisionr/server/fleet"
	"github.com/provisionr/provisionr/server/member"
	"github.com/provisionr/provisionr/server/notify"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/provider/local"
	"github.com/provisionr/provisionr/server/provider/remote"
	"github.com/provisionr/provisionr/server/session"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/tracing"
	"github.com/provisionr/provisionr/server/zonekeys"
)

// Server is one member while it runs.
type Server struct {
	config Config
	id     *identity
	store  *state.Store
	ca     *ca.CA
	// zoneKeys are the DNSSEC and TSIG keys of zones.
	zoneKeys *zonekeys.Keeper
	names    *dnsService
	queries  queryHistory
	conns    *member.Conns
	// listener accepts the other members.
	listener *member.Listener
	node     *consensus.Node
	hub      *session.Hub
	fleet    *fleet.Fleet
	local    *local.Provider
	// providers run on this member; directory also finds those of other members.
	providers provider.Registry
	directory *remote.Directory
	agents    *boot.Agents
	// actor makes changes on behalf of workflow runs.
	actor *api.Actor
	trail *audit.Trail
	// tracer is nil unless traces are configured.
	tracer *tracing.Tracer
	// backups is nil unless backups are configured.
	backups *backup.Scheduler
	// targets receive notifications.
	targets []notify.Target
	// apiPort and agentPort are the listeners, which get the gateways of networks that appear later.
	apiPort, agentPort *merged
	// remembered is the server list saved before this start, or nil.
	remembered *state.Snapshot
	moves      atomic.Pointer[moves]
	// leavingSince maps the key fingerprint of a removed server to the start of its grace period.
	leavingSince sync.Map
	// newCluster is the cluster's id during a bootstrap.
	newCluster string
	// current is set, and caughtUp closed, once the state has caught up with the cluster after the start.
	current  atomic.Bool
	caughtUp chan struct{}
	// fatal receives the error that stops the member.
	fatal chan error
}

// Run runs a member until ctx ends, which is not an error.
func Run(ctx context.Context, c Config) error {
	s, release, err := open(c)
	if err != nil {
		return err
	}
	defer release()
	return s.run(ctx)
}

// open locks the data directory and loads the member's identity. release unlocks it.
func open(c Config) (s *Server, release func(), err error) {
	if err := c.check(); err != nil {
		return nil, nil, err
	}
	unlock, err := lock(c.DataDir)
	if err != nil {
		return nil, nil, err
	}
	defer func() {
		if err != nil {
			unlock()
		}
	}()
	id, err := openIdentity(filepath.Join(c.DataDir, "identity"))
	if err != nil {
		return nil, nil, err
	}
	if id.who != nil && id.who.Name != c.Name {
		return nil, nil, errs.New(errs.Invalid, "cannot start as %s: %s belongs to member %s", c.Name, c.DataDir, id.who.Name).
			WithHint("give --name %s or another data directory", id.who.Name)
	}
	if Removed(c.DataDir) {
		return nil, nil, errs.New(errs.Conflict, "cannot start: this server was removed from the cluster").
			WithHint("to rejoin, remove %s and start it with --join TOKEN --join-address HOST:PORT", c.DataDir)
	}
	if id.who == nil && !c.Bootstrap && c.JoinToken == "" {
		return nil, nil, errs.New(errs.Invalid, "cannot start: %s belongs to no cluster", c.DataDir).
			WithHint("create one with --bootstrap, or join one with --join TOKEN --join-address HOST:PORT")
	}
	if id.who == nil && c.Bootstrap && c.NonVoting {
		return nil, nil, errs.New(errs.Invalid, "cannot create a cluster with a non-voting server").WithHint("omit --non-voting on the first server")
	}
	s = &Server{config: c, id: id, store: state.New(), caughtUp: make(chan struct{}), fatal: make(chan error, 1)}
	s.trail = audit.New(filepath.Join(c.DataDir, "audit"), c.Name, c.AuditDays, c.Logger)
	if c.Backup != nil {
		if s.backups, err = backup.New(*c.Backup, c.Logger.With("part", "backup")); err != nil {
			return nil, nil, err
		}
	}
	if s.remembered, err = id.loadServers(); err != nil {
		c.Logger.Warn("the server list is unreadable; identifying servers by their certificates only", "err", err)
	}
	moved, err := id.readMoves()
	if err != nil {
		return nil, nil, err
	}
	s.moves.Store(&moved)
	if s.agents, err = boot.OpenAgents(os.DirFS(c.AgentDir)); err != nil {
		return nil, nil, errs.New(errs.NotFound, "cannot find the agent in %s: %w", c.AgentDir, err).
			WithHint("build it with `make build`, or name the folder with --agent-dir")
	}
	return s, func() {
		s.agents.Close()
		unlock()
	}, nil
}

// run runs the member until ctx ends. Errors that its parts return after that are ignored.
func (s *Server) run(ctx context.Context) error {
	if err := s.runParts(ctx); err != nil && ctx.Err() == nil && !errors.Is(err, errRemoved) {
		return err
	}
	return nil
}

// runParts starts the components in dependency order, and returns when the first one fails.
func (s *Server) runParts(asked context.Context) error {
	ctx, cancel := context.WithCancel(context.WithoutCancel(asked))
	// Until there is a node that may lead, a stop request takes effect immediately.
	early := context.AfterFunc(asked, cancel)
	group, ctx := errgroup.WithContext(ctx)
	defer s.close(cancel, group)

	if err := s.startTracing(); err != nil {
		return err
	}
	begin, err := s.ensureMembership(ctx)
	if err != nil {
		return err
	}
	if err := s.makeCA(); err != nil {
		return err
	}
	if err := s.openNode(ctx, group); err != nil {
		return err
	}
	if begin != nil {
		if err := s.beginCluster(ctx, begin); err != nil {
			return err
		}
	}
	if early() {
		defer context.AfterFunc(asked, func() {
			s.node.HandOver()
			cancel()
		})()
	}
	group.Go(func() error { return s.followMembership(ctx) })
	gateways, err := s.startProviders(ctx, group)
	if err != nil {
		return err
	}
	if err := s.serve(ctx, group, gateways...); err != nil {
		return err
	}
	group.Go(func() error {
		select {
		case err := <-s.fatal:
			return err
		case <-ctx.Done():
			return nil
		}
	})
	return group.Wait()
}

// close stops the users of the Raft node, and then the node.
func (s *Server) close(cancel context.CancelFunc, group *errgroup.Group) {
	cancel()
	// runParts has already returned this error.
	_ = group.Wait()
	if s.node != nil {
		if err := s.node.Close(); err != nil {
			s.config.Logger.Error("cannot close the log cleanly", "err", err)
		}
	}
	if err := s.trail.Close(); err != nil {
		s.config.Logger.Error("cannot close the audit trail", "err", err)
	}
	if s.tracer != nil {
		s.tracer.Close()
	}
	if s.conns != nil {
		s.conns.Close()
	}
}

// cluster returns the cluster's id.
func (s *Server) cluster() string {
	if s.id.who != nil {
		return s.id.who.Cluster
	}
	return s.newCluster
}

// self returns this member's record according to its configuration.
func (s *Server) self() *provisionrv1.Member {
	c := &s.config
	hosts := map[string]string{}
	for network, gateway := range s.gateways(s.store.Read()) {
		hosts[network] = gateway.String()
	}
	maps.Copy(hosts, c.NetworkHosts)
	if c.Local != nil {
		hosts[localName] = gatewayOf(c.Local.CIDR).String()
	}
	return &provisionrv1.Member{
		Metadata:     &provisionrv1.Metadata{Name: c.Name},
		RaftAddress:  c.hostPort(c.Ports.Member),
		ApiAddress:   c.hostPort(c.Ports.API),
		AgentAddress: c.hostPort(c.Ports.Agent),
		DnsAddress:   c.hostPort(c.Ports.DNS),
		SealingKey:   s.id.seal.Public(), KeyFingerprint: s.id.fingerprint,
		FeatureLevel: s.offeredLevel(),
		NameServer:   s.store.Read().Member(c.Name).GetNameServer(),
		NonVoting:    c.NonVoting,
		Version:      c.Version,
		NetworkHosts: hosts,
	}
}

// certificateHosts are the names and addresses that clients may know this member by.
func (s *Server) certificateHosts() []string {
	hosts := []string{s.config.Advertise, "localhost", "127.0.0.1", "::1"}
	hosts = slices.AppendSeq(hosts, maps.Values(s.self().NetworkHosts))
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

// roots returns the trusted authorities: those in the state or, until that is current enough, those saved with the identity.
func (s *Server) roots() []*x509.Certificate {
	if roots := s.ca.Roots(); len(roots) > 0 && !s.authoritiesOutdated() {
		return roots
	}
	return s.id.store.Roots()
}

func (s *Server) makeCA() (err error) {
	s.ca, err = ca.New(ca.Config{
		State:  func() ca.Records { return s.store.Read() },
		Member: s.config.Name,
		Key:    s.id.seal,
	})
	if err != nil {
		return err
	}
	s.zoneKeys, err = zonekeys.New(zonekeys.Config{
		State: s.store, Sealer: s.ca, Logger: s.config.Logger.With("part", "dns"),
		Put: s.commit,
	})
	return err
}

// die stops the member with an error. Only the first call counts.
func (s *Server) die(err error) {
	select {
	case s.fatal <- err:
	default:
	}
}

// LockFile, in the data directory, is locked by a running member and holds its process id.
const LockFile = "lock"

// lock keeps a second process out of the data directory.
func lock(dir string) (unlock func(), err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, errs.New(errs.Internal, "cannot make the data directory: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, LockFile), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errs.New(errs.Internal, "cannot lock the data directory: %w", err)
	}
	if err := unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		f.Close()
		return nil, errs.New(errs.Conflict, "cannot start: another process runs on %s", dir).
			WithHint("stop it, or give another --data")
	}
	// Record the pid for finding the process. This fails on a full disk, which the log reports with a remedy.
	if f.Truncate(0) == nil {
		_, _ = fmt.Fprintln(f, os.Getpid())
	}
	return sync.OnceFunc(func() { f.Close() }), nil
}

func gatewayOf(cidr netip.Prefix) netip.Addr { return cidr.Masked().Addr().Next() }
