package consensus

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// commitTimeout is how often an idle leader tells its followers what is committed. It bounds how stale their DNS answers are, and
// how long a write through a follower waits until it is applied there.
const commitTimeout = 10 * time.Millisecond

// Node is one member of the Raft cluster.
type Node struct {
	config    Config
	storage   *storage
	transport *relay
	raft      atomic.Pointer[raft.Raft]
	leading   *leaderTracker
	restoring atomic.Bool
	// restores counts the snapshots that have replaced the state.
	restores atomic.Uint64
	// snapshotting is held while a snapshot is taken or installed. Raft would do both at once, and then treat whichever ends last as its
	// newest.
	snapshotting *semaphore.Weighted
	// appliedBytes is the size of the entries applied since the log was last compacted by size.
	appliedBytes atomic.Uint64
	// rowsSaved is how many rows the state had written at the last snapshot.
	rowsSaved atomic.Uint64
	// resigning is set while a leader with a full disk looks for a successor.
	resigning atomic.Bool

	// proposals queues the writes that wait to be batched into a log entry. It never fills, because of the semaphore queued.
	proposals chan *proposal
	// queued limits the total size of the proposals that wait for their result. appending is held while Raft processes an entry of
	// proposals, and during a restore.
	queued, appending *semaphore.Weighted

	// ctx ends when the node closes. It bounds the callbacks that Raft makes without a context.
	ctx        context.Context
	cancel     context.CancelFunc
	background sync.WaitGroup
	closed     sync.Once
	closeErr   error
	fatal      sync.Once

	commands atomic.Uint64
}

// Open reads the data directory and starts the member. A member that was never part of a cluster waits for Bootstrap or
// for the leader of the cluster that it is added to.
func Open(c Config) (*Node, error) {
	if err := c.validateAndSetDefaults(); err != nil {
		return nil, err
	}
	// Opening the storage would create the directory, which a later restore would take for the data of a cluster.
	if _, err := os.Stat(c.DataDir); c.MustExist && errors.Is(err, fs.ErrNotExist) {
		return nil, errNoLog(c.DataDir)
	}
	n := &Node{config: c, snapshotting: semaphore.NewWeighted(1)}
	n.ctx, n.cancel = context.WithCancel(context.Background())
	storage, err := openStorage(c.DataDir, c.MinFree, newLogger(c.Logger, "storage"), c.FSM.Restore)
	if err != nil {
		n.cancel()
		return nil, err
	}
	n.storage, storage.logs.closing = storage, n.ctx.Done()
	if restored := c.Store.Read(); storage.base.index > 0 {
		n.rowsSaved.Store(restored.RowsWritten())
	}
	if err := n.start(); err != nil {
		n.cancel()
		return nil, errors.Join(err, storage.Close())
	}
	return n, nil
}

func errNoLog(dir string) error {
	return errs.New(errs.Conflict, "cannot start: this server is a member, but %s holds no log", dir).
		WithHint("check that its disk is mounted; %s", damagedHint)
}

func (n *Node) start() error {
	c := n.config
	if c.MustExist && n.storage.empty() {
		return errNoLog(c.DataDir)
	}
	network := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream: &streams{Listener: c.Listener, node: n}, MaxPool: 3, Timeout: rpcTimeout, Logger: newLogger(c.Logger, "transport"),
		// This turns pipelining off. In raft v1.7.3 a pipeline can deadlock when a follower rejects a request; replication to that
		// follower and Shutdown then hang for ever.
		MaxRPCsInFlight: 1,
	})
	overlap := &n.storage.logs.overlap
	overlap.allowed, overlap.fatal = n.needsFollowers, n.stop
	n.transport = newRelay(network, overlap.wait)
	notify := make(chan bool)
	conf := raft.DefaultConfig()
	conf.LocalID = raft.ServerID(c.Name)
	conf.HeartbeatTimeout = c.HeartbeatTimeout
	conf.ElectionTimeout = c.ElectionTimeout
	conf.LeaderLeaseTimeout = c.LeaseTimeout
	conf.CommitTimeout = min(c.CommitInterval, c.HeartbeatTimeout/4)
	conf.SnapshotThreshold = c.SnapshotThreshold
	conf.TrailingLogs = c.SnapshotThreshold
	conf.SnapshotInterval = c.SnapshotInterval
	conf.BatchApplyCh = true
	conf.NoSnapshotRestoreOnStart = true // openStorage has restored it.
	conf.NotifyCh = notify
	conf.Logger = newLogger(c.Logger, "raft")
	conf.NoLegacyTelemetry = true

	n.leading = newLeaderTracker(n)
	n.proposals = make(chan *proposal, maxQueued)
	n.queued = semaphore.NewWeighted(maxQueuedBytes)
	n.appending = semaphore.NewWeighted(1)
	// The FSM may stop while NewRaft applies the log.
	c.FSM.OnFatal(n.stop)
	heartbeats := newHeartbeatGate(n)
	r, err := raft.NewRaft(conf, raftFSM{n}, n.storage.cache, n.storage.votes, n.storage.snapshots, heartbeats)
	if err != nil {
		_ = n.transport.Close()
		if stopped := c.FSM.Stopped(); stopped != nil {
			return stopped
		}
		return damaged("start Raft", c.DataDir, err)
	}
	n.raft.Store(r)
	if stopped := c.FSM.Stopped(); stopped != nil {
		n.cancel()
		return errors.Join(stopped, r.Shutdown().Error(), n.transport.Close())
	}
	observed := make(chan raft.Observation, 16)
	observer := raft.NewObserver(observed, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	})
	r.RegisterObserver(observer)
	n.background.Go(func() { n.leading.trackChanges(notify, observed) })
	n.background.Go(func() { n.transport.run(n.ctx, n.receive) })
	n.background.Go(heartbeats.run)
	n.background.Go(n.appendProposals)
	n.background.Go(n.detectLeaderCrash)
	n.background.Go(n.manageVotes)
	n.background.Go(n.snapshotEarly)
	n.electSelfIfAlone()
	return nil
}

// stop shuts Raft down after a fatal error, so that the other members take over.
func (n *Node) stop(err error) {
	n.fatal.Do(func() {
		if r := n.raft.Load(); r != nil {
			r.Shutdown()
		}
		go n.config.Fatal(err)
	})
}

// Bootstrap makes this member a cluster of one. It returns a Conflict where the member is part of a cluster already.
func (n *Node) Bootstrap() error {
	err := n.raft.Load().BootstrapCluster(raft.Configuration{Servers: []raft.Server{{
		Suffrage: raft.Voter, ID: raft.ServerID(n.config.Name), Address: raft.ServerAddress(n.config.Address),
	}}}).Error()
	if errors.Is(err, raft.ErrCantBootstrap) {
		return errs.New(errs.Conflict, "member %s is part of a cluster already", n.config.Name)
	}
	if err != nil {
		return raftError("bootstrap the cluster", err)
	}
	n.electSelfIfAlone()
	return nil
}

// Status returns this member's view of itself, without its agent sessions.
func (n *Node) Status() *provisionrv1.MemberStatus {
	r := n.raft.Load()
	snapshot := n.config.Store.Read()
	status := &provisionrv1.MemberStatus{
		Member: snapshot.Member(n.config.Name), Leader: n.IsLeader(), Health: state.MemberAlive,
		AppliedIndex: snapshot.Version().GetIndex(), CommitIndex: r.CommitIndex(),
	}
	if status.Member == nil {
		status.Member = &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: n.config.Name}, RaftAddress: n.config.Address}
	}
	if fault := n.Fault(); fault != nil {
		status.Fault = fault.Error()
	}
	status.Voter = n.suffrage(n.config.Name) == raft.Voter
	return status
}

// suffrage returns a member's voting status in the Raft configuration, or -1 if it is not in it.
func (n *Node) suffrage(name string) raft.ServerSuffrage {
	for _, server := range n.configuration() {
		if server.ID == raft.ServerID(name) {
			return server.Suffrage
		}
	}
	return -1
}

// Close stops the member. All acknowledged writes are on disk.
func (n *Node) Close() error {
	n.closed.Do(func() {
		n.cancel()
		err := n.raft.Load().Shutdown().Error()
		err = errors.Join(err, n.transport.Close())
		n.background.Wait()
		n.closeErr = errors.Join(err, n.storage.Close())
	})
	return n.closeErr
}
