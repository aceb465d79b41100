package api

import (
	"context"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

type watchService struct {
	provisionrv1.UnimplementedWatchServiceServer
	*base
}

// watchPause is the minimum time between two comparisons, whose cost grows with the number of watched objects.
const watchPause = 100 * time.Millisecond

// enterWatch counts a watch against the limit. The caller must call leave.
func (b *base) enterWatch() (leave func(), err error) {
	select {
	case b.watches <- struct{}{}:
		return func() { <-b.watches }, nil
	default:
		return nil, errs.New(errs.Exhausted, "cannot watch: this server has reached its limit of %d watches", MaxWatches).
			WithHint("try another server, or poll")
	}
}

// Watch compares each new snapshot with what it sent before, so that a slow reader gets the newest state late, and
// never a backlog. After a restore, or if it cannot start at the requested index, it says relist and ends.
func (s *watchService) Watch(req *provisionrv1.WatchRequest, stream grpc.ServerStreamingServer[provisionrv1.WatchResponse]) error {
	kinds, err := watchedKinds(req)
	if err != nil {
		return err
	}
	ctx := stream.Context()
	if _, err := s.read(ctx, provisionrv1.Consistency_CONSISTENCY_LEADER); err != nil {
		return err
	}
	leave, err := s.enterWatch()
	if err != nil {
		return err
	}
	defer leave()
	if err := stream.SendHeader(nil); err != nil {
		return err
	}
	w := &watcher{kinds: kinds, pool: req.Pool, seen: make(map[objectKey]seenObject), stream: stream}
	for {
		changed := s.State.Watch(w.tables())
		snapshot := s.State.Read()
		if w.restored(snapshot) || w.version == nil && req.Index > 0 && !w.resume(s.State, snapshot, req) {
			return stream.Send(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Relist{Relist: true}})
		}
		if err := w.send(snapshot); err != nil {
			return err
		}
		if err := next(ctx, changed); err != nil {
			return err
		}
	}
}

// next waits for a change, then pauses to batch further ones.
func next(ctx context.Context, changed <-chan struct{}) error {
	select {
	case <-changed:
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-time.After(watchPause):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

type objectKey struct{ kind, name string }

// seenObject is an object as of the previous comparison.
type seenObject struct {
	// Rows never change, so the same pointer means the same content. It is nil if the client's copy is out of date.
	row    namedRow
	status *provisionrv1.PoolStatus
	pool   string
	// sent is set if the client may have the object.
	sent bool
}

// watcher tracks what has been sent on one stream.
type watcher struct {
	kinds  []watchedKind
	pool   string
	stream grpc.ServerStreamingServer[provisionrv1.WatchResponse]
	seen   map[objectKey]seenObject
	// events is the index until which events were sent, and version the position of the last bookmark.
	events  uint64
	version *provisionrv1.Version
}

func (w *watcher) tables() (tables state.Table) {
	for _, k := range w.kinds {
		tables |= k.table
	}
	if tables&state.TablePools != 0 {
		tables |= state.TableMachines // A pool's status is derived from its machines.
	}
	return tables
}

// visible reports whether the watch covers the objects of a pool or, for "", those of none.
func (w *watcher) visible(pool string) bool {
	return w.pool == "" || pool == "" || pool == w.pool
}

func (w *watcher) restored(snapshot *state.Snapshot) bool {
	return w.version != nil && snapshot.Version().GetIncarnation() != w.version.GetIncarnation()
}

// resume reconstructs what a client knew at the request's index. It reports false if the history since then is incomplete.
func (w *watcher) resume(store Snapshots, snapshot *state.Snapshot, req *provisionrv1.WatchRequest) bool {
	removals, complete := store.Removals(req.Index, snapshot)
	if !complete || req.Incarnation != 0 && req.Incarnation != snapshot.Version().GetIncarnation() {
		return false
	}
	w.events = req.Index
	for _, k := range w.kinds {
		if k.rows == nil {
			complete = len(slices.Collect(snapshot.Events(req.Index))) < state.MaxEvents
			continue
		}
		for _, r := range removals {
			if r.Table == k.table && w.visible(r.Pool) {
				w.seen[objectKey{k.name, r.Name}] = seenObject{pool: r.Pool, sent: true}
			}
		}
		// The status of pools and workflows changes without their version, so they are always sent again.
		versioned := k.table != state.TablePools && k.table != state.TableWorkflows
		for row := range k.rows(snapshot) {
			o := seenObject{pool: state.PoolOf(row), sent: true}
			if versioned && row.GetMetadata().GetVersion().GetIndex() <= req.Index {
				o.row, o.sent = row, k.selector.Matches(asListed(snapshot, row))
			}
			if w.visible(o.pool) {
				w.seen[objectKey{k.name, row.GetMetadata().GetName()}] = o
			}
		}
	}
	return complete
}

// send streams the difference between what was sent and the snapshot, then a bookmark.
func (w *watcher) send(snapshot *state.Snapshot) error {
	present := make(map[objectKey]bool, len(w.seen))
	for _, k := range w.kinds {
		if k.rows == nil {
			if err := w.sendEvents(snapshot, k); err != nil {
				return err
			}
			continue
		}
		for row := range k.rows(snapshot) {
			if !w.visible(state.PoolOf(row)) {
				continue
			}
			key := objectKey{k.name, row.GetMetadata().GetName()}
			present[key] = true
			if err := w.sendChange(snapshot, k, key, row); err != nil {
				return err
			}
		}
	}
	for key, o := range w.seen {
		if present[key] {
			continue
		}
		delete(w.seen, key)
		if err := w.remove(key, o); err != nil {
			return err
		}
	}
	w.version = snapshot.Version()
	return w.stream.Send(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Bookmark{Bookmark: w.version}})
}

// sendChange puts a row that has changed, or removes it if it is no longer selected.
func (w *watcher) sendChange(snapshot *state.Snapshot, k watchedKind, key objectKey, row namedRow) error {
	before, now := w.seen[key], seenObject{row: row, pool: state.PoolOf(row)}
	if before.row == row && k.table != state.TablePools {
		return nil
	}
	listed := asListed(snapshot, row)
	if pool, ok := listed.(*provisionrv1.Pool); ok {
		if now.status = pool.GetStatus(); before.row == row && proto.Equal(before.status, now.status) {
			return nil
		}
	}
	now.sent = k.selector.Matches(listed)
	w.seen[key] = now
	if !now.sent {
		return w.remove(key, before)
	}
	return w.put(listed)
}

// sendEvents sends the events that have not been sent yet.
func (w *watcher) sendEvents(snapshot *state.Snapshot, k watchedKind) error {
	for e := range snapshot.Events(w.events) {
		if w.pool != "" && e.GetPool() == "" || !w.visible(e.GetPool()) || !k.selector.Matches(e) {
			continue
		}
		if err := w.put(e); err != nil {
			return err
		}
	}
	w.events = snapshot.Version().GetIndex()
	return nil
}

func (w *watcher) put(row proto.Message) error {
	return w.stream.Send(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Put{Put: state.ObjectOf(row)}})
}

func (w *watcher) remove(key objectKey, o seenObject) error {
	if !o.sent {
		return nil
	}
	removed := &provisionrv1.Removed{Kind: key.kind, Name: key.name, Pool: o.pool}
	return w.stream.Send(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Removed{Removed: removed}})
}
