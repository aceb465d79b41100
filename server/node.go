package server

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
	"github.com/provisionr/provisionr/server/consensus"
	"github.com/provisionr/provisionr/server/fsm"
	"github.com/provisionr/provisionr/server/member"
	"github.com/provisionr/provisionr/server/provider/remote"
	"github.com/provisionr/provisionr/server/session"
)

// openNode starts Raft and the hub of agents, and serves both to the other members.
func (s *Server) openNode(ctx context.Context, group *errgroup.Group) (err error) {
	inner, err := s.listen(s.config.hosts(), s.config.Ports.Member)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			inner.Close()
		}
	}()
	s.listener, err = member.NewListener(member.ListenerConfig{
		Inner: inner,
		TLS: func() (*tls.Config, error) {
			return pki.ServerTLS(pki.ServerConfig{
				Certificate: s.id.store.Certificate, Roots: s.roots, Cluster: s.cluster(), Clients: []pki.Kind{pki.Server}, Late: s.acceptsExpired,
				Protocols: []string{member.ProtocolRaft, member.ProtocolGRPC},
			})
		},
		Removed: s.removed,
		Logger:  s.config.Logger.With("part", "member"),
	})
	if err != nil {
		return err
	}
	s.conns, err = member.NewConns(member.ConnsConfig{
		TLS: func(name, protocol string) (*tls.Config, error) {
			return pki.ClientTLS(pki.ClientConfig{
				Certificate: s.id.store.Certificate, Roots: s.roots, Cluster: s.cluster(), Name: name, Late: s.acceptsExpired,
				Protocols: []string{protocol},
			})
		},
		Address: s.addressOf, Dial: s.config.Simulation.Dial,
	})
	if err != nil {
		return err
	}
	raft := consensus.Config{
		Name: s.config.Name, Address: s.config.hostPort(s.config.Ports.Member), DataDir: s.raftDir(), MustExist: s.remembered != nil,
		Listener: s.listener.Raft(), Dial: s.dialRaft, Conns: s.conns,
		Store: s.store, FSM: fsm.New(s.store, featureLevel, s.config.Logger.With("part", "fsm")),
		Fatal: s.die, Logger: s.config.Logger.With("part", "raft"),
		HeartbeatTimeout: s.config.patience, ElectionTimeout: s.config.patience, LeaseTimeout: s.config.patience,
	}
	s.config.Simulation.Raft(&raft)
	if s.node, err = consensus.Open(raft); err != nil {
		return err
	}
	if err := s.makeHub(); err != nil {
		return err
	}
	rpc := member.NewServer(member.NewService(membership{s.node, s}, s.hub), member.OnlyMembers(s.admits)...)
	memberv1.RegisterProviderServiceServer(rpc, remote.NewServer(&s.providers))
	group.Go(func() error { return s.listener.Run(ctx) })
	serveGRPC(ctx, group, rpc, s.listener.GRPC())
	return nil
}

func (s *Server) dialRaft(ctx context.Context, member, address string) (net.Conn, error) {
	return s.conns.DialRaft(ctx, member, s.redirect(member, address))
}

func (s *Server) makeHub() (err error) {
	s.hub, err = session.New(session.Config{
		Member: s.config.Name, Cluster: s.cluster(), State: s.store, Consensus: s.node, Tokens: s.ca, Authority: s.ca,
		Peers: func() session.Peers { return s.fleet }, Secrets: s.ca, HostSigner: s.ca, Programs: s.agents,
		Dial: s.config.Simulation.Dial, Logger: s.config.Logger.With("part", "session"),
	})
	return err
}

// awaitLeader waits until some member leads.
func (s *Server) awaitLeader(ctx context.Context) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for s.node.Leader() == "" {
		select {
		case <-tick.C:
		case err := <-s.fatal:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// stopGrace is how long calls may take to finish when the server stops.
const stopGrace = time.Second

// serveGRPC serves until ctx ends.
func serveGRPC(ctx context.Context, group *errgroup.Group, server *grpc.Server, listener net.Listener) {
	group.Go(func() error { return server.Serve(listener) })
	group.Go(func() error {
		<-ctx.Done()
		timer := time.AfterFunc(stopGrace, server.Stop)
		defer timer.Stop()
		server.GracefulStop()
		return nil
	})
}

// listen opens a TCP port on all hosts as one listener.
func (s *Server) listen(hosts []netip.Addr, port uint16) (*merged, error) {
	var all []net.Listener
	for _, host := range hosts {
		l, err := s.config.Simulation.Listen("tcp", netip.AddrPortFrom(host, port).String())
		if err != nil {
			for _, open := range all {
				open.Close()
			}
			return nil, errs.New(errs.Conflict, "cannot listen: %w", err).
				WithHint("another program uses the port, or this host lacks the address; choose with --listen and the port flags")
		}
		all = append(all, l)
	}
	return merge(all), nil
}
