package consensus

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/fsm"
)

// Bounds of proposing.
const (
	// maxBatch requests or maxBatchBytes go into one log entry; a larger request goes alone.
	maxBatch      = fsm.MaxRequests
	maxBatchBytes = 1 << 20
	// maxRequestBytes bounds one request. What is larger is refused.
	maxRequestBytes = 8 << 20
	// maxInFlight entries are on their way at once; requests that arrive meanwhile fill the next entry.
	maxInFlight = 4
	// maxQueued proposals and maxQueuedBytes wait for an entry; more are refused with Exhausted.
	maxQueued      = 8192
	maxQueuedBytes = 64 << 20
	// enqueueTimeout is how long Raft may take to accept an entry.
	enqueueTimeout = 5 * time.Second
)

// proposal is the requests of one caller. They go into one entry.
type proposal struct {
	ctx      context.Context
	requests []*raftlogv1.Request
	size     int
	done     chan outcome
}

type outcome struct {
	results []fsm.Result
	err     error
}

// pending waits for the results of a batch that is under way.
type pending func() ([]fsm.Result, error)

// proposer collects the requests of concurrent callers into batches.
type proposer struct {
	node   *Node
	send   func([]*raftlogv1.Request) pending
	queue  chan *proposal
	queued atomic.Int64
	slots  chan struct{}
}

func newProposer(n *Node, send func([]*raftlogv1.Request) pending) *proposer {
	return &proposer{node: n, send: send, queue: make(chan *proposal, maxQueued), slots: make(chan struct{}, maxInFlight)}
}

// submit commits the requests and returns their results. Its error is Raft's, or of a kind.
func (p *proposer) submit(ctx context.Context, requests []*raftlogv1.Request) ([]fsm.Result, error) {
	mine := &proposal{ctx: ctx, requests: requests, done: make(chan outcome, 1)}
	for _, r := range requests {
		mine.size += proto.Size(r) + 8
	}
	if p.queued.Add(int64(mine.size)) > maxQueuedBytes {
		p.queued.Add(-int64(mine.size))
		return nil, errBusy()
	}
	select {
	case p.queue <- mine:
	default:
		p.queued.Add(-int64(mine.size))
		return nil, errBusy()
	}
	select {
	case o := <-mine.done:
		return o.results, o.err
	case <-ctx.Done():
		return nil, ctx.Err()
	case <-p.node.ctx.Done():
		return nil, raft.ErrRaftShutdown
	}
}

func errBusy() *errs.Error {
	return errs.New(errs.Exhausted, "the leader has too many writes waiting").WithHint("try again later, or with fewer writes at once")
}

// run fills entries until the node closes. While all slots are taken the queue fills, so entries grow with the load.
func (p *proposer) run() {
	var next *proposal
	for {
		if next == nil {
			select {
			case <-p.node.ctx.Done():
				return
			case next = <-p.queue:
			}
		}
		select {
		case <-p.node.ctx.Done():
			return
		case p.slots <- struct{}{}:
		}
		var batch []*proposal
		batch, next = p.fill(next)
		if len(batch) == 0 {
			<-p.slots
			continue
		}
		p.commit(batch)
	}
}

// fill takes proposals for one entry, beginning with one; the one that did not fit any more comes next.
func (p *proposer) fill(one *proposal) (batch []*proposal, next *proposal) {
	requests, size := 0, 0
	for one != nil {
		if fits := requests+len(one.requests) <= maxBatch && size+one.size <= maxBatchBytes; !fits && len(batch) > 0 {
			return batch, one
		}
		if p.queued.Add(-int64(one.size)); one.ctx.Err() == nil {
			batch = append(batch, one)
			requests, size = requests+len(one.requests), size+one.size
		}
		select {
		case one = <-p.queue:
		default:
			one = nil
		}
	}
	return batch, nil
}

// hold waits until whatever this member proposed is applied or refused, and has all else wait until it is released.
func (p *proposer) hold(ctx context.Context) (release func(), err error) {
	held := 0
	release = func() {
		for range held {
			<-p.slots
		}
	}
	for ; held < cap(p.slots); held++ {
		select {
		case p.slots <- struct{}{}:
			continue
		case <-ctx.Done():
			err = ctx.Err()
		case <-p.node.ctx.Done():
			err = raft.ErrRaftShutdown
		}
		release()
		return nil, err
	}
	return release, nil
}

func (p *proposer) commit(batch []*proposal) {
	var requests []*raftlogv1.Request
	for _, b := range batch {
		requests = append(requests, b.requests...)
	}
	wait := p.send(requests)
	p.node.background.Go(func() {
		results, err := wait()
		<-p.slots
		answer(batch, results, err)
	})
}

func failedWith(err error) pending { return func() ([]fsm.Result, error) { return nil, err } }

// appendEntry puts requests into the log as one entry, if this member leads.
func (n *Node) appendEntry(requests []*raftlogv1.Request) pending {
	// A leader whose write fails steps down. The only voter must not, or reads would fail too.
	if full := n.storage.logs.full(); full != nil && n.alone() {
		return failedWith(storageError{full})
	}
	data, err := proto.Marshal(&raftlogv1.Entry{Requests: requests})
	if err != nil {
		return failedWith(errs.New(errs.Invalid, "cannot encode the request: %w", err))
	}
	future := n.raft.Load().ApplyLog(raft.Log{Data: data, Extensions: seal(data)}, enqueueTimeout)
	return func() ([]fsm.Result, error) {
		if err := n.await(n.ctx, future); err != nil {
			// Raft's log cache passes on only the text of a storage error.
			if failed := n.storage.logs.failed.Load(); failed != nil && !elsewhere(err) {
				err = storageError{failed}
			}
			return nil, err
		}
		results, _ := future.Response().([]fsm.Result)
		if len(results) != len(requests) {
			return nil, raft.ErrRaftShutdown // The FSM has stopped; another leader will answer.
		}
		return results, nil
	}
}

func answer(batch []*proposal, results []fsm.Result, err error) {
	for _, b := range batch {
		if err != nil {
			b.done <- outcome{err: err}
			continue
		}
		b.done <- outcome{results: results[:len(b.requests):len(b.requests)]}
		results = results[len(b.requests):]
	}
}

// checkRequests refuses what must not get into the log: it could stop members.
func (n *Node) checkRequests(requests []*raftlogv1.Request) error {
	if len(requests) == 0 || len(requests) > maxBatch {
		return errs.New(errs.Invalid, "cannot propose %d requests: at least 1 and at most %d", len(requests), maxBatch)
	}
	level := n.config.Store.Read().FeatureLevel()
	for _, r := range requests {
		if size := proto.Size(r); size > maxRequestBytes {
			return errs.New(errs.Exhausted, "the request is too large: %d bytes, at most %d", size, maxRequestBytes).WithHint("apply fewer objects at once")
		}
		if r.GetCommand().GetKind() == nil {
			return errs.New(errs.Unsupported, "this server does not know the command").WithHint("upgrade all servers to one version")
		}
		// The command that raises the level is let through up to what this server knows.
		asked, most := r.GetFeatureLevel(), level
		if set := r.GetCommand().GetSetFeatureLevel(); set != nil {
			asked, most = max(asked, set.GetLevel()), fsm.Level
		}
		if asked > most {
			return errs.New(errs.Unsupported, "the command needs feature level %d, the cluster is at %d", asked, level).
				WithHint("upgrade all servers, then raise the feature level")
		}
	}
	return nil
}

// storageError says that this member could not write its log. It has given up leading by then.
type storageError struct{ cause *errs.Error }

func (e storageError) Error() string { return e.cause.Message }

func (e storageError) Unwrap() error { return e.cause }

// storageFailed returns why this member could not write its log, if no other member can take over; else nil.
func (n *Node) storageFailed(err error) *errs.Error {
	var failed storageError
	if errors.As(err, &failed) && n.alone() {
		return failed.cause
	}
	return nil
}
