package cluster

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// raftConfig is a fake Raft configuration.
type raftConfig struct {
	mu      sync.Mutex
	servers map[string]string
	// refuse is the number of calls of AddMember that fail first. adding, if set, is called before each successful call takes effect.
	refuse int
	adding func()
}

func (r *raftConfig) AddMember(_ context.Context, name, address string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.refuse > 0 {
		r.refuse--
		return errors.New("no quorum")
	}
	if r.adding != nil {
		r.adding()
	}
	r.servers[name] = address
	return nil
}

func (r *raftConfig) RemoveMember(_ context.Context, name string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.servers, name)
	return nil
}

// writing serialises the tests' writes, because a store allows only one writer.
var writing sync.Mutex

func writeState(store *state.Store, with func(*state.Tx)) {
	writing.Lock()
	defer writing.Unlock()
	tx := store.Begin()
	with(tx)
	if err := tx.Commit(); err != nil {
		panic(err)
	}
	store.Publish()
}

func memberRow(name, address string) *provisionrv1.Member {
	return &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: name}, RaftAddress: address}
}

// putDataKeyFor commits the data key as wrapped for the members.
func putDataKeyFor(tx *state.Tx, names ...string) {
	key := &raftlogv1.SealedKey{Version: 1, Wrapped: map[string][]byte{}}
	for _, name := range names {
		key.Wrapped[name] = []byte{1}
	}
	tx.PutSealedKey(key)
}

// The leader adds each member to Raft once its join is complete, retries after failures, and follows changes of address. A member that
// is removed while it is being added stays out.
func TestAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, config := state.New(), &raftConfig{servers: map[string]string{}, refuse: 3}
		writeState(store, func(tx *state.Tx) {
			for name, address := range map[string]string{"a": "a:1", "b": "b:1", "c": "c:1"} {
				tx.Put(memberRow(name, address))
			}
			putDataKeyFor(tx, "a", "b")
		})
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		a := &admission{store: store, raft: config, log: slog.New(slog.DiscardHandler)}
		go func() { _ = a.run(ctx) }()
		wantServers := func(what string, want map[string]string) {
			t.Helper()
			synctest.Wait()
			config.mu.Lock()
			defer config.mu.Unlock()
			if !maps.Equal(config.servers, want) {
				t.Errorf("%s: %v, want %v", what, config.servers, want)
			}
		}
		// The first three calls of AddMember fail, so a and b are added only by the retries. c stays out until it has a copy of the
		// cluster's data key, which marks its join as complete.
		wantServers("refused", map[string]string{})
		<-time.After(admitRetry)
		<-time.After(admitRetry)
		wantServers("tried again", map[string]string{"a": "a:1", "b": "b:1"})
		writeState(store, func(tx *state.Tx) { putDataKeyFor(tx, "a", "b", "c") })
		wantServers("join completed", map[string]string{"a": "a:1", "b": "b:1", "c": "c:1"})
		writeState(store, func(tx *state.Tx) { tx.Put(memberRow("b", "b:2")) })
		wantServers("moved", map[string]string{"a": "a:1", "b": "b:2", "c": "c:1"})

		// Delete c's record after the loop has read the members but before it adds c. The loop must take c out of Raft again.
		config.mu.Lock()
		delete(config.servers, "c")
		config.adding = func() {
			if m := store.Read().Member("c"); m != nil {
				writeState(store, func(tx *state.Tx) { tx.Delete(m) })
			}
		}
		config.mu.Unlock()
		writeState(store, func(tx *state.Tx) { tx.Put(memberRow("a", "a:2")) })
		wantServers("removed while it was added", map[string]string{"a": "a:2", "b": "b:2"})
	})
}
