package cluster

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/ca"
	"github.com/provisionr/provisionr/server/cluster/consensus"
	"github.com/provisionr/provisionr/server/state"
)

// Maintain starts the loops that keep the member and its cluster in order, once the server accepts requests. They end with ctx, and
// group gets the error that stops the member.
func (m *Member) Maintain(ctx context.Context, group *errgroup.Group, hooks Hooks) error {
	c := &m.config
	renewer, err := ca.NewRenewer(ca.RenewConfig{
		CA: m.CA, Store: m.id.store, Member: c.Name, Hosts: c.Hosts, Outdated: m.trust.outdated,
		Changed: func() <-chan struct{} { return c.Store.Watch(state.TableAuthorities) },
		Logger:  c.Logger.With("part", "ca"),
	})
	if err != nil {
		return err
	}
	group.Go(func() error { return renewer.Run(ctx) })
	group.Go(func() error { return m.maintainKnownServers(ctx) })
	group.Go(func() error {
		if err := m.catchUpAndRegister(ctx, hooks.Check); err != nil || ctx.Err() != nil {
			return err
		}
		// Renew first, so that clients get a valid certificate even after a long downtime.
		renewer.Renew(ctx)
		if m.becomeReady(ctx, group, hooks.Ready); ctx.Err() != nil {
			return nil
		}
		// A server that returns after its cluster was rebuilt must find that out before it acts.
		if m.Fence.look(ctx) {
			return nil
		}
		group.Go(func() error { return m.Fence.watch(ctx) })
		if err := hooks.Start(); err != nil {
			return err
		}
		m.startLoops(ctx, group, hooks)
		return nil
	})
	group.Go(func() error {
		select {
		case err := <-m.fatal:
			return err
		case <-ctx.Done():
			return nil
		}
	})
	return nil
}

// becomeReady starts to raise the feature level, calls ready, and returns once this version can serve the cluster. If that takes the
// upgrade of other servers, it calls ready without waiting for them, because whoever starts the servers may start one after the other.
func (m *Member) becomeReady(ctx context.Context, group *errgroup.Group, ready func()) {
	log := m.config.Logger.With("part", "member")
	levels := &featureLevelRaiser{store: m.config.Store, raft: m.Node, caller: m.self.caller(), log: log}
	group.Go(func() error { return m.Node.LeaderLoop(ctx, levels.run) })
	servable := func(s *state.Snapshot) bool { return consensus.CheckServable(s) == nil }
	if m.awaitState(ctx, func(s *state.Snapshot) bool { return servable(s) || len(consensus.OldServers(s)) > 0 }); ctx.Err() != nil {
		return
	}
	ready()
	if old := consensus.OldServers(m.config.Store.Read()); len(old) > 0 {
		log.Warn("the cluster changes nothing until the other servers run this version too", "servers", old)
	}
	m.awaitState(ctx, servable)
}

// startLoops starts the loops that change the cluster, which need a state that has caught up.
func (m *Member) startLoops(ctx context.Context, group *errgroup.Group, hooks Hooks) {
	c, caller := &m.config, m.self.caller()
	log := c.Logger.With("part", "member")
	members := &admission{store: c.Store, raft: m.Node, log: log}
	key := &dataKeyRepairer{self: c.Name, store: c.Store, raft: m.Node, ca: m.CA, caller: caller, log: log}
	group.Go(func() error { return key.run(ctx) })
	roots := &authorities{store: c.Store, ca: m.CA, members: m.Node.Members, commit: m.Commit, log: c.Logger}
	leading := []func(context.Context) error{members.run, roots.maintainSSH, roots.maintainServiceCA, roots.maintainRotation}
	if c.RemoveDeadAfter > 0 {
		dead := &deadMembers{after: c.RemoveDeadAfter, members: m.Node.Members, caller: caller, hooks: hooks}
		leading = append(leading, dead.remove)
	}
	for _, run := range leading {
		group.Go(func() error { return m.Node.LeaderLoop(ctx, run) })
	}
}

// catchUpAndRegister waits for the state to catch up, and updates this member's record.
func (m *Member) catchUpAndRegister(ctx context.Context, check func(*state.Snapshot) error) error {
	for ctx.Err() == nil {
		err := m.Node.Sync(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER)
		if err == nil {
			if !m.known.current.Swap(true) {
				close(m.known.caughtUp)
			}
			if err := check(m.config.Store.Read()); err != nil {
				return err
			}
			err = m.Register(ctx)
		}
		if err == nil {
			return nil
		}
		m.config.Logger.Info("the cluster is not ready; waiting", "err", err)
		times.Sleep(ctx, 200*time.Millisecond)
	}
	return nil
}

// Register commits this member's record, if [Config.Record] has changed it.
func (m *Member) Register(ctx context.Context) error {
	present, wanted := m.config.Store.Read().Member(m.config.Name), m.self.wanted()
	if present == nil {
		return errs.New(errs.Unavailable, "this member's record has not arrived yet")
	}
	if sameMember(present, wanted) {
		return nil
	}
	return m.Commit(ctx, putMember(wanted))
}

// maintainKnownServers waits for the state to catch up, then keeps the server list on disk current and disconnects removed servers.
func (m *Member) maintainKnownServers(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return nil
	case <-m.known.caughtUp:
	}
	return runOnChange(ctx, m.config.Store, func(context.Context) (again time.Duration) {
		snapshot := m.config.Store.Read()
		if err := errors.Join(m.id.saveServers(snapshot), m.book.update(snapshot)); err != nil {
			m.config.Logger.Warn("cannot save the server list for the next start", "err", err)
		}
		if len(m.known.unrecordedServers()) > 0 {
			again = leavingCheck
		}
		m.listener.DisconnectRemoved()
		return again
	}, state.TableMembers, state.TableRevocations)
}

// awaitState returns once the state's members and cluster satisfy a condition, or ctx has ended.
func (m *Member) awaitState(ctx context.Context, satisfied func(*state.Snapshot) bool) {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	_ = runOnChange(waiting, m.config.Store, func(context.Context) time.Duration { // It returns no error.
		if satisfied(m.config.Store.Read()) {
			stop()
		}
		return 0
	}, state.TableMembers, state.TableCluster)
}

// runOnChange calls step until ctx ends: at once, whenever one of the tables changes, and after the time that step returns unless that is 0.
func runOnChange(ctx context.Context, store *state.Store, step func(context.Context) (again time.Duration), tables ...state.Table) error {
	for {
		changed := store.Watch(tables...)
		var timer <-chan time.Time
		if again := step(ctx); again > 0 {
			timer = time.After(again)
		}
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		case <-timer:
		}
	}
}
