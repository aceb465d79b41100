package consensus

import (
	"context"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/internal/errs"
)

// leaderTracker tracks changes of the leader, and whether this member is ready to lead.
type leaderTracker struct {
	node *Node

	mu sync.Mutex
	// changed is closed and replaced whenever the leader or the readiness of this member to lead changes.
	changed chan struct{}
	// term is the context of this member's leadership; nil while it does not lead.
	term   context.Context
	cancel context.CancelFunc
	// ready says that all entries of former leaders are applied.
	ready bool
}

func newLeaderTracker(n *Node) *leaderTracker {
	return &leaderTracker{node: n, changed: make(chan struct{})}
}

// trackChanges consumes Raft's notifications until the node closes. Raft blocks until notify is read.
func (l *leaderTracker) trackChanges(notify <-chan bool, observed <-chan raft.Observation) {
	for {
		select {
		case <-l.node.ctx.Done():
			l.endTerm()
			return
		case gained := <-notify:
			if l.endTerm(); gained {
				l.beginTerm()
			}
		case <-observed:
			l.mu.Lock()
			l.broadcast()
			l.mu.Unlock()
		}
	}
}

func (l *leaderTracker) broadcast() {
	close(l.changed)
	l.changed = make(chan struct{})
}

func (l *leaderTracker) beginTerm() {
	term, cancel := context.WithCancel(l.node.ctx)
	l.mu.Lock()
	l.term, l.cancel, l.ready = term, cancel, false
	l.broadcast()
	l.mu.Unlock()
	l.node.config.Logger.Info("this member leads", "member", l.node.config.Name)
	l.node.background.Go(func() {
		// The barrier commits an entry of the new term, and with it those of former leaders.
		barrier := func() error { return await(term, l.node.raft.Load().Barrier(0)) }
		if err := retryDuringTransfer(term, barrier); err != nil {
			if err == errStuckTransfer {
				l.node.stop(err)
			}
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.term == term {
			l.ready = true
			l.broadcast()
		}
	})
}

// transferLimit exceeds the time for which a transfer of an earlier term can be waiting for the network.
const transferLimit = 4 * rpcTimeout

var errStuckTransfer = errs.New(errs.Internal, "this server cannot lead, because Raft is stuck in an earlier transfer of leadership").
	WithHint("start it again; nothing was lost")

// retryDuringTransfer repeats a write that Raft refuses because a transfer of an earlier term has not ended. In raft v1.7.3 that transfer
// may never end (hashicorp/raft issue 696), and the member would lead without accepting any write.
func retryDuringTransfer(term context.Context, write func() error) (err error) {
	ctx, cancel := context.WithTimeout(term, transferLimit)
	defer cancel()
	notRefused := func() bool {
		err = write()
		return err != raft.ErrLeadershipTransferInProgress
	}
	if poll(ctx, maxRetryDelay, notRefused) || term.Err() != nil {
		return err
	}
	return errStuckTransfer
}

func (l *leaderTracker) endTerm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.term == nil {
		return
	}
	l.cancel()
	l.term, l.ready = nil, false
	l.broadcast()
	l.node.config.Logger.Info("this member does not lead any more", "member", l.node.config.Name)
}

// current returns the context of this member's leadership, or nil unless it leads and is ready. The channel is closed at the next change.
func (l *leaderTracker) current() (term context.Context, changed <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.ready {
		term = l.term
	}
	return term, l.changed
}

// Leader returns the name of the leader as far as this member knows, or "".
func (n *Node) Leader() string {
	_, id := n.raft.Load().LeaderWithID()
	return string(id)
}

// IsLeader reports whether this member considers itself the leader and has applied all entries of earlier terms. It can be wrong for one
// lease: see VerifyLeader.
func (n *Node) IsLeader() bool {
	term, _ := n.leading.current()
	return term != nil
}

// VerifyLeader confirms with a majority that this member leads.
func (n *Node) VerifyLeader(ctx context.Context) error {
	term, _ := n.leading.current()
	if term == nil {
		return n.notLeader()
	}
	// Raft's own check is not enough, because it also counts non-voters and responses to heartbeats that were sent before this call.
	for before := n.transport.sent.Load(); ; {
		if err := await(ctx, n.raft.Load().VerifyLeader()); err != nil {
			return raftError("confirm leadership", err)
		}
		confirmed := n.transport.confirmedAfter(before, n.config.Name, n.voters())
		if term.Err() != nil {
			return n.notLeader()
		}
		if confirmed {
			return nil
		}
	}
}

func (n *Node) notLeader() *errs.Error {
	if leader := n.Leader(); leader != "" && leader != n.config.Name {
		return errs.New(errs.Unavailable, "server %s is not the leader: %s is", n.config.Name, leader)
	}
	return errs.New(errs.Unavailable, "the cluster has no leader now").
		WithHint("a majority of the servers must be up and reach each other: provisionr cluster members; if the majority is lost permanently: provisionr server recover")
}

// LeaderLoop runs f whenever [Node.IsLeader] becomes true, and cancels f's context when leadership is lost. It returns when ctx ends,
// or when f returns while this member still leads.
//
// [Node.Propose] never forwards a write made with f's context to a later leader, because that leader may have made a different
// decision. For a write that must be committed regardless, such as the result of a finished action, use [context.WithoutCancel].
func (n *Node) LeaderLoop(ctx context.Context, f func(ctx context.Context) error) error {
	for {
		term, changed := n.leading.current()
		if term == nil {
			select {
			case <-ctx.Done():
				return ctx.Err()
			case <-n.ctx.Done():
				return errs.New(errs.Unavailable, "the Raft node is closed")
			case <-changed:
			}
			continue
		}
		err := duringTerm(ctx, term, f)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if term.Err() == nil {
			return err
		}
	}
}

// termKey is the context key of the function that awaitTermEnd calls.
type termKey struct{}

// duringTerm calls f with a context that also ends with the term.
func duringTerm(ctx, term context.Context, f func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(term, cancel)()
	return f(context.WithValue(ctx, termKey{}, func() {
		<-ctx.Done()
		cancel() // This returns once the derived contexts are cancelled too.
	}))
}

// awaitTermEnd waits until ctx is cancelled by the end of its term, if ctx comes from duringTerm. The wait is needed because Raft
// reports the new leader before it announces this member's loss of leadership.
func awaitTermEnd(ctx context.Context) {
	if wait, ok := ctx.Value(termKey{}).(func()); ok {
		wait()
	}
}
