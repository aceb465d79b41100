package cluster

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/grpc"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/cluster/transport"
)

// Member manages this server's membership of its cluster: its identity, its Raft node and its connections to the other servers.
type Member struct {
	CA    *ca.CA
	Fence *Fence
	// Node and Conns, the connections to the other members, are set by [Member.Start].
	Node  *consensus.Node
	Conns *transport.Conns

	config Config
	unlock func()
	id     *identity
	self   *ownRecord
	known  *knownServers
	book   *addressBook
	trust  *trust
	// listener accepts the other members.
	listener *transport.Listener
	// fatal receives the error that stops the member.
	fatal chan error
}

// Open locks the data directory and loads the member's identity.
func Open(c Config) (_ *Member, err error) {
	unlock, err := Lock(c.DataDir)
	if err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			unlock()
		}
	}()
	id, err := openIdentity(identityDir(c.DataDir))
	if err != nil {
		return nil, err
	}
	if err := c.check(id); err != nil {
		return nil, err
	}
	m := &Member{config: c, unlock: unlock, id: id, self: &ownRecord{config: c, id: id}, fatal: make(chan error, 1)}
	m.known = &knownServers{store: c.Store, caughtUp: make(chan struct{}), servers: func() []string { return m.Node.Servers() }}
	if m.known.remembered, err = id.loadServers(); err != nil {
		c.Logger.Warn("the server list is unreadable; identifying servers by their certificates only", "err", err)
	}
	if m.book, err = openAddressBook(id, m.known); err != nil {
		return nil, err
	}
	if m.CA, err = ca.New(ca.Config{State: func() ca.Records { return c.Store.Read() }, Member: c.Name, Key: id.seal}); err != nil {
		return nil, err
	}
	m.trust = &trust{id: id, ca: m.CA, known: m.known}
	m.Fence = &Fence{member: m, superseding: make(chan *agentv1.Takeover, 1)}
	return m, nil
}

// Start creates a cluster, joins one, or restarts as an existing member. Once Node is open it calls serve, which must start a gRPC
// server for the other members with the given listener and options. group gets [ErrRemoved] when the member is removed or superseded.
func (m *Member) Start(ctx context.Context, group *errgroup.Group, serve func(net.Listener, ...grpc.ServerOption) error) error {
	joining := joiner{config: m.config, id: m.id, self: m.self}
	material, err := joining.prepare(ctx)
	if err != nil {
		return err
	}
	if err := m.openNode(serve); err != nil {
		return err
	}
	group.Go(func() error { return m.listener.Run(ctx) })
	if material != nil {
		if err := m.Node.Bootstrap(); err != nil {
			return err
		}
		if err := m.awaitLeader(ctx); err != nil {
			return err
		}
		if err := joining.createCluster(ctx, m.Node, material); err != nil {
			return err
		}
	}
	watch := &strayWatch{config: m.config, id: m.id, self: m.self, known: m.known, node: m.Node, conns: m.Conns}
	group.Go(func() error { return watch.run(ctx) })
	group.Go(func() error { return m.Fence.stopWhenSuperseded(ctx) })
	return nil
}

// openNode starts Raft behind the port for the other members.
func (m *Member) openNode(serve func(net.Listener, ...grpc.ServerOption) error) (err error) {
	c := &m.config
	inner, err := c.Listen()
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			inner.Close()
		}
	}()
	m.listener, err = transport.NewListener(transport.ListenerConfig{
		Inner: inner, TLS: m.trust.serverTLS, Removed: m.known.removed, Logger: c.Logger.With("part", "member"),
	})
	if err != nil {
		return err
	}
	if m.Conns, err = transport.NewConns(transport.ConnsConfig{TLS: m.trust.clientTLS, Address: m.book.addressOf, Dial: c.Dial}); err != nil {
		return err
	}
	raft := consensus.Config{
		Name: c.Name, Address: c.Record().GetRaftAddress(), DataDir: raftDir(c.DataDir), MustExist: m.known.remembered != nil,
		Listener: m.listener.Raft(), Dial: m.dialRaft, Conns: m.Conns,
		Store: c.Store, FSM: fsm.New(c.Store, fsm.Level, c.Logger.With("part", "fsm")),
		Fatal: m.die, Logger: c.Logger.With("part", "raft"),
	}
	c.Raft(&raft)
	if m.Node, err = consensus.Open(raft); err != nil {
		return err
	}
	return serve(m.listener.GRPC(), transport.OnlyMembers(m.known.admits)...)
}

func (m *Member) dialRaft(ctx context.Context, name, address string) (net.Conn, error) {
	return m.Conns.DialRaft(ctx, name, m.book.redirect(name, address))
}

// awaitLeader waits until some member leads.
func (m *Member) awaitLeader(ctx context.Context) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for m.Node.Leader() == "" {
		select {
		case <-tick.C:
		case err := <-m.fatal:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// die stops the member with an error. Only the first call counts.
func (m *Member) die(err error) {
	select {
	case m.fatal <- err:
	default:
	}
}

// Stop closes Node, whose users must have ended.
func (m *Member) Stop() {
	if m.Node == nil {
		return
	}
	if err := m.Node.Close(); err != nil {
		m.config.Logger.Error("cannot close the log cleanly", "err", err)
	}
}

// Close closes Conns and unlocks the data directory. It comes after [Member.Stop].
func (m *Member) Close() {
	if m.Conns != nil {
		m.Conns.Close()
	}
	m.unlock()
}

// ClusterID returns the cluster's ID, which is known once [Member.Start] has opened Node.
func (m *Member) ClusterID() string { return m.id.cluster }

// Current reports whether the state has caught up with the cluster since the start.
func (m *Member) Current() bool { return m.known.current.Load() }

// CaughtUp is closed when [Member.Current] becomes true.
func (m *Member) CaughtUp() <-chan struct{} { return m.known.caughtUp }

// Certificate returns this member's current certificate.
func (m *Member) Certificate() (*tls.Certificate, error) { return m.id.store.Certificate() }

// Roots returns the trusted authorities.
func (m *Member) Roots() []*x509.Certificate { return m.trust.roots() }

// Commit applies a command with this member as the caller.
func (m *Member) Commit(ctx context.Context, command *raftlogv1.Command) error {
	_, err := m.Node.Do(ctx, m.self.caller(), "", command)
	return err
}
