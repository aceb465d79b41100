package consensus

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"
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
	// maxRequestBytes bounds one request.
	maxRequestBytes = 8 << 20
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

// proposer collects the requests of concurrent callers into batches and sends one batch at a time. A log entry costs as much as about
// ten requests, and Raft sends a follower one message at a time, so more batches in flight would lower the throughput.
type proposer struct {
	node   *Node
	queue  chan *proposal
	queued atomic.Int64
	// busy is held while a batch is in flight, or to keep further ones back.
	busy *semaphore.Weighted
}

func newProposer(n *Node) *proposer {
	return &proposer{node: n, queue: make(chan *proposal, maxQueued), busy: semaphore.NewWeighted(1)}
}

// submit commits the requests and returns their results. It passes Raft's errors on unwrapped.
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

// run sends batches until the node closes. The queue fills while one is in flight, so batches grow with the load.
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
		if p.busy.Acquire(p.node.ctx, 1) != nil {
			return
		}
		var batch []*proposal
		if batch, next = p.fill(next); len(batch) > 0 {
			p.commit(batch)
		}
		p.busy.Release(1)
	}
}

// fill returns a batch that starts with the given proposal, and the first proposal that did not fit. Cancelled ones are dropped.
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

// commit sends a batch and gives each proposal its results.
func (p *proposer) commit(batch []*proposal) {
	var requests []*raftlogv1.Request
	for _, b := range batch {
		requests = append(requests, b.requests...)
	}
	results, err := p.node.appendEntry(requests)
	for _, b := range batch {
		if err != nil {
			b.done <- outcome{err: err}
			continue
		}
		b.done <- outcome{results: results[:len(b.requests):len(b.requests)]}
		results = results[len(b.requests):]
	}
}

// appendEntry puts requests into the log as one entry, if this member leads.
func (n *Node) appendEntry(requests []*raftlogv1.Request) ([]fsm.Result, error) {
	// A leader whose write fails steps down. The only voter must not, or reads would fail too.
	if full := n.storage.logs.full(); full != nil && n.alone() {
		return nil, storageError{full}
	}
	data, err := proto.Marshal(&raftlogv1.Entry{Requests: requests})
	if err != nil {
		return nil, errs.New(errs.Invalid, "cannot encode the request: %w", err)
	}
	future := n.raft.Load().ApplyLog(raft.Log{Data: data, Extensions: checksum(data)}, enqueueTimeout)
	if err := n.await(n.ctx, future); err != nil {
		// Raft's log cache passes on only the text of a storage error.
		if failed := n.storage.logs.failed.Load(); failed != nil && !retryable(err) {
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

// checkRequests rejects requests that would stop a member when it applies them.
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
		// A command may raise the level up to the one that this server supports.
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
