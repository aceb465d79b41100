package server

import (
	"cmp"
	"context"
	"net/http"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/api"
	"github.com/provisionr/provisionr/server/auth"
	"github.com/provisionr/provisionr/server/backup"
	"github.com/provisionr/provisionr/server/boot"
	"github.com/provisionr/provisionr/server/ca"
	"github.com/provisionr/provisionr/server/console"
	"github.com/provisionr/provisionr/server/desired"
	"github.com/provisionr/provisionr/server/dnszone"
	"github.com/provisionr/provisionr/server/fleet"
	"github.com/provisionr/provisionr/server/notify"
	"github.com/provisionr/provisionr/server/reconcile"
	"github.com/provisionr/provisionr/server/session"
	"github.com/provisionr/provisionr/server/signin"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/workflow"
)

// serve starts the API, the agent port and DNS, and then the control loops once the member has caught up.
func (s *Server) serve(ctx context.Context, group *errgroup.Group, gateways ...netip.Addr) error {
	hosts := s.config.hosts(gateways...)
	var err error
	s.fleet, err = fleet.New(fleet.Config{
		Self: s.config.Name, Local: s.hub, Conns: s.conns, Members: s.memberNames, Interval: s.config.Simulation.FleetInterval,
	})
	if err != nil {
		return err
	}
	group.Go(func() error { return s.fleet.Run(ctx) })
	group.Go(func() error { return s.hub.Run(ctx) })
	if err := s.serveAgents(ctx, group, hosts); err != nil {
		return err
	}
	if err := s.serveNames(ctx, group, s.config.dnsHosts(gateways...)); err != nil {
		return err
	}
	if err := s.serveAPI(ctx, group, hosts); err != nil {
		return err
	}
	group.Go(func() error { return s.serveGateways(ctx, gateways) })
	renewer, err := ca.NewRenewer(ca.RenewConfig{
		CA: s.ca, Store: s.id.store, Member: s.config.Name, Hosts: s.certificateHosts, Outdated: s.authoritiesOutdated,
		Changed: func() <-chan struct{} { return s.store.Watch(state.TableAuthorities) },
		Logger:  s.config.Logger.With("part", "ca"),
	})
	if err != nil {
		return err
	}
	group.Go(func() error { return renewer.Run(ctx) })
	group.Go(func() error { return s.keepKnown(ctx) })
	group.Go(func() error {
		if err := s.catchUpAndRegister(ctx); err != nil || ctx.Err() != nil {
			return err
		}
		// Renew first, so that clients get a valid certificate even after a long downtime.
		renewer.Renew(ctx)
		s.config.Ready()
		return s.startLoop(ctx, group)
	})
	return nil
}

func (s *Server) serveAgents(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	config, err := pki.ServerTLS(pki.ServerConfig{
		Certificate: s.id.store.Certificate, Roots: s.roots, Cluster: s.cluster(), Clients: []pki.Kind{pki.Agent},
		Optional: true, ExpiredGrace: session.RenewGrace, Protocols: []string{"h2"},
	})
	if err != nil {
		return err
	}
	listener, err := s.listen(hosts, s.config.Ports.Agent)
	if err != nil {
		return err
	}
	s.agentPort = listener
	rpc := grpc.NewServer(session.ServerOptions(session.TransportConfig{TLS: config})...)
	s.hub.Register(rpc)
	serveGRPC(ctx, group, rpc, listener)
	return nil
}

func (s *Server) serveAPI(ctx context.Context, group *errgroup.Group, hosts []netip.Addr) error {
	log := s.config.Logger.With("part", "api")
	metrics := s.newMetrics()
	door, err := auth.New(auth.Config{
		State: func() auth.Records { return s.store.Read() }, Roots: s.roots, RateLimit: s.config.APIRateLimit,
		Public:  []string{api.JoinMethod, provisionrv1.SignInService_BeginSignIn_FullMethodName, provisionrv1.SignInService_FinishSignIn_FullMethodName},
		Current: s.current.Load, Audit: s.trail.Append, Rejected: metrics.CountRejection, Logger: log,
		Changed: func() <-chan struct{} {
			return s.store.Watch(state.TableUsers, state.TableTokens, state.TableMembers, state.TableAuthorities, state.TableRevocations)
		},
	})
	if err != nil {
		return err
	}
	sessions := signin.New(signin.Config{Door: door, Log: s.node, State: s.store.Read, OIDC: s.config.OIDC})
	page := func(conn grpc.ClientConnInterface) (http.Handler, error) {
		return console.New(console.Config{API: conn, Door: door, Sessions: sessions, Logger: log})
	}
	bootHandler, err := s.bootHandler()
	if err != nil {
		return err
	}
	service, err := s.newObservedAPI(metrics, api.Config{
		Proposer: s.node, Syncer: s.node, State: s.store, Door: door, SignIn: sessions, Authority: s.ca, Raft: membership{s.node, s}, Fault: s.node.Fault, Archive: s.node,
		Agents: s.fleet, Consoles: consoles{s}, Records: dnszone.Records, ZoneKeys: s.zoneKeys, Providers: trials{s}, Seed: s.plannedSeed, Adoption: s.adoption,
		Firewall: reconcile.FirewallOf, Future: s.future, Preview: (&desired.Compiler{Programs: s.agents.Helpers(), Newest: true}).Preview, AgentProgram: s.agents.Agent,
		RebootTimeout: reconcile.RebootDeadline, VpnNodes: desired.VpnNodes,
		AuditTrail: s.trail, LogLevel: s.config.LogLevel, Boot: bootHandler, Console: page, Version: s.config.Version, Logger: log,
	})
	if err != nil {
		return err
	}
	s.actor = service.Actor()
	config, err := pki.ServerTLS(pki.ServerConfig{
		Certificate: s.id.store.Certificate, Roots: s.roots, Cluster: s.cluster(),
		Optional: true, Protocols: api.Protocols(),
	})
	if err != nil {
		return err
	}
	listener, err := s.listen(hosts, s.config.Ports.API)
	if err != nil {
		return err
	}
	s.apiPort = listener
	group.Go(func() error { return service.Run(ctx, listener, config) })
	return nil
}

func (s *Server) bootHandler() (http.Handler, error) {
	return boot.New(boot.Config{
		Member: s.config.Name, Agents: s.agents, Tokens: s.ca, Proposer: s.node, Logger: s.config.Logger.With("part", "boot"),
		Machine: func(id string) *provisionrv1.Machine { return s.store.Read().Machine(id) },
		Adopt:   s.adoptScript,
	})
}

func (s *Server) startLoop(ctx context.Context, group *errgroup.Group) error {
	loop, err := reconcile.New(reconcile.Config{
		Member: s.config.Name, Leadership: s.node, Store: s.store, Providers: s.directory, Sessions: s.fleet, Tokens: s.ca, TraceLaunch: s.traceLaunch, OpenSecret: s.ca.OpenSecret,
		Agents: s.fleet, Knock: s.hub.Knock, AgentProgram: s.agents.Agent, AgentVersion: s.config.Version, Seed: s.seed, DesiredHash: (&desired.Compiler{Programs: s.agents.Helpers()}).Hash, Logger: s.config.Logger.With("part", "reconcile"),
	})
	if err != nil {
		return err
	}
	group.Go(func() error { return loop.Run(ctx) })
	members := &admission{store: s.store, raft: s.node, log: s.config.Logger.With("part", "member")}
	group.Go(func() error { return members.run(ctx) })
	levels := &leveller{store: s.store, raft: s.node, caller: s.caller(), log: members.log}
	group.Go(func() error { return levels.run(ctx) })
	key := &dataKey{self: s.config.Name, store: s.store, raft: s.node, ca: s.ca, caller: s.caller(), log: members.log}
	group.Go(func() error { return key.run(ctx) })
	group.Go(func() error { return s.node.LeaderLoop(ctx, s.zoneKeys.Keep) })
	group.Go(func() error {
		return s.node.LeaderLoop(ctx, func(ctx context.Context) error { return s.ca.KeepSSH(ctx, s.watchAuthorities, s.commit) })
	})
	group.Go(func() error { return s.node.LeaderLoop(ctx, s.keepAuthorities) })
	for _, text := range s.config.Notify {
		target, err := notify.Parse(text)
		if err != nil {
			return err
		}
		s.targets = append(s.targets, target)
	}
	runs := workflow.New(workflow.Config{
		Store: s.store, Agents: s.fleet, Actor: s.actor, Secret: s.ca.OpenSecret, VerifyLeader: s.node.VerifyLeader, Logger: s.config.Logger.With("part", "workflow"),
		Commit: s.commit, Notify: s.notifyAll,
	})
	group.Go(func() error { return s.node.LeaderLoop(ctx, runs.Run) })
	if s.tracer != nil {
		group.Go(func() error { return s.node.LeaderLoop(ctx, s.tracer.Follow) })
	}
	s.startNotices(ctx, group)
	s.startMaintenance(ctx, group)
	return nil
}

// startMaintenance starts the loops that look after the servers themselves.
func (s *Server) startMaintenance(ctx context.Context, group *errgroup.Group) {
	group.Go(func() error { return s.node.LeaderLoop(ctx, s.raiseWarnings) })
	if s.config.RemoveDeadAfter > 0 {
		group.Go(func() error { return s.node.LeaderLoop(ctx, s.removeDeadMembers) })
	}
	if s.backups != nil {
		source := backup.Source{Cluster: s.cluster(), Server: s.config.Name, Files: s.backupFiles}
		group.Go(func() error { return s.backups.Run(ctx, source) })
	}
}

// notifyAll sends a message to every notification target.
func (s *Server) notifyAll(ctx context.Context, subject, text string) error {
	name := cmp.Or(s.store.Read().Cluster().GetName(), "provisionr")
	return notify.Broadcast(ctx, s.targets, notify.Notice{Cluster: name, Subject: subject, Message: text})
}

// startNotices sends notifications about rollouts that need an operator, while this member leads.
func (s *Server) startNotices(ctx context.Context, group *errgroup.Group) {
	for _, target := range notify.Distinguish(s.targets) {
		notifier := notify.New(notify.Config{
			Store: s.store, Target: target, Rollouts: api.Rollouts, Commit: s.commit, Logger: s.config.Logger.With("part", "notify"),
		})
		group.Go(func() error { return s.node.LeaderLoop(ctx, notifier.Run) })
	}
}

// watchAuthorities returns a channel that is closed when the authorities or the cluster change.
func (s *Server) watchAuthorities() <-chan struct{} {
	return s.store.Watch(state.TableAuthorities, state.TableCluster)
}

// commit applies a command with this member as the caller.
func (s *Server) commit(ctx context.Context, command *raftlogv1.Command) error {
	_, err := s.node.Do(ctx, s.caller(), "", command)
	return err
}

// reportTimeout bounds the commit of an event or of this member's record.
const reportTimeout = 10 * time.Second

func eventCommand(e *provisionrv1.Event) *raftlogv1.Command {
	return &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: &raftlogv1.RecordEvent{Event: e}}}
}

func (s *Server) memberNames() []string {
	var names []string
	for m := range s.store.Read().Members() {
		names = append(names, m.GetMetadata().GetName())
	}
	return names
}

// catchUpAndRegister waits for the state to catch up, and updates this member's record.
func (s *Server) catchUpAndRegister(ctx context.Context) error {
	for ctx.Err() == nil {
		err := s.node.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
		if err == nil {
			if !s.current.Swap(true) {
				close(s.caughtUp)
			}
			if err := s.config.checkNetwork(s.store.Read().Network(localName)); err != nil {
				return err
			}
			if err = s.putRecord(ctx); s.config.NonVoting && errs.Is(err, errs.Unsupported) {
				return errs.New(errs.Unsupported, "cannot become a non-voting member: %w", err).WithHint("omit --non-voting until the upgrade of all servers is complete")
			}
		}
		if err == nil {
			return nil
		}
		s.config.Logger.Info("the cluster is not ready; waiting", "err", err)
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
		}
	}
	return nil
}

func (s *Server) putRecord(ctx context.Context) error {
	present, wanted := s.store.Read().Member(s.config.Name), s.self()
	if present == nil {
		return errs.New(errs.Unavailable, "this member's record has not arrived yet")
	}
	if sameMember(present, wanted) {
		return nil
	}
	return s.commit(ctx, &raftlogv1.Command{Kind: &raftlogv1.Command_PutMember{PutMember: &raftlogv1.PutMember{Member: wanted}}})
}
