package watch

import (
	"slices"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

type objectKey struct{ kind, name string }

// seenObject is an object as of the previous comparison.
type seenObject struct {
	// Rows never change, so the same pointer means the same content. It is nil if the client's copy is out of date.
	row    Row
	status *provisionrv1.PoolStatus
	pool   string
	// sent is set if the client may have the object.
	sent bool
}

// History holds the rows that were removed lately.
type History interface {
	Removals(after uint64, until *state.Snapshot) ([]state.Removal, bool)
}

// Watcher tracks what has been sent on one stream.
type Watcher struct {
	req    *provisionrv1.WatchRequest
	kinds  []watchedKind
	listed func(*state.Snapshot, Row) Row
	emit   func(*provisionrv1.WatchResponse) error
	seen   map[objectKey]seenObject
	// events is the index until which events were sent, and version the position of the last bookmark.
	events  uint64
	version *provisionrv1.Version
}

// New returns the watcher of a request. It sends its messages to emit, and each row as listed returns it.
func New(req *provisionrv1.WatchRequest, listed func(*state.Snapshot, Row) Row, emit func(*provisionrv1.WatchResponse) error) (*Watcher, error) {
	kinds, err := watchedKinds(req)
	if err != nil {
		return nil, err
	}
	return &Watcher{req: req, kinds: kinds, listed: listed, emit: emit, seen: make(map[objectKey]seenObject)}, nil
}

// Advance brings the client to a snapshot. After a restore, or if it cannot start at the requested index, it says relist instead, and
// the watch is over.
func (w *Watcher) Advance(history History, snapshot *state.Snapshot) (over bool, err error) {
	if w.restored(snapshot) || w.version == nil && w.req.Index > 0 && !w.resume(history, snapshot, w.req) {
		return true, w.emit(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Relist{Relist: true}})
	}
	return false, w.send(snapshot)
}

// Tables returns those whose changes can concern the client.
func (w *Watcher) Tables() (tables state.Table) {
	for _, k := range w.kinds {
		tables |= k.table
	}
	if tables&state.TablePools != 0 {
		tables |= state.TableMachines // A pool's status is derived from its machines.
	}
	return tables
}

// visible reports whether the watch covers the objects of a pool or, for "", those of none.
func (w *Watcher) visible(pool string) bool {
	return w.req.Pool == "" || pool == "" || pool == w.req.Pool
}

func (w *Watcher) restored(snapshot *state.Snapshot) bool {
	return w.version != nil && snapshot.Version().GetIncarnation() != w.version.GetIncarnation()
}

// resume reconstructs what a client knew at the request's index. It reports false if the history since then is incomplete.
func (w *Watcher) resume(store History, snapshot *state.Snapshot, req *provisionrv1.WatchRequest) bool {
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
				o.row, o.sent = row, k.selector.Matches(w.listed(snapshot, row))
			}
			if w.visible(o.pool) {
				w.seen[objectKey{k.name, row.GetMetadata().GetName()}] = o
			}
		}
	}
	return complete
}

// send streams the difference between what was sent and the snapshot, then a bookmark.
func (w *Watcher) send(snapshot *state.Snapshot) error {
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
	return w.emit(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Bookmark{Bookmark: w.version}})
}

// sendChange puts a row that has changed, or removes it if it is no longer selected.
func (w *Watcher) sendChange(snapshot *state.Snapshot, k watchedKind, key objectKey, row Row) error {
	before, now := w.seen[key], seenObject{row: row, pool: state.PoolOf(row)}
	if before.row == row && k.table != state.TablePools {
		return nil
	}
	listed := w.listed(snapshot, row)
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
func (w *Watcher) sendEvents(snapshot *state.Snapshot, k watchedKind) error {
	for e := range snapshot.Events(w.events) {
		if w.req.Pool != "" && e.GetPool() == "" || !w.visible(e.GetPool()) || !k.selector.Matches(e) {
			continue
		}
		if err := w.put(e); err != nil {
			return err
		}
	}
	w.events = snapshot.Version().GetIndex()
	return nil
}

func (w *Watcher) put(row proto.Message) error {
	return w.emit(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Put{Put: state.ObjectOf(row)}})
}

func (w *Watcher) remove(key objectKey, o seenObject) error {
	if !o.sent {
		return nil
	}
	removed := &provisionrv1.Removed{Kind: key.kind, Name: key.name, Pool: o.pool}
	return w.emit(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Removed{Removed: removed}})
}
