package session

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// follower is a fakeRaft whose server can reach the leader only while connected is set.
type follower struct {
	*fakeRaft
	hub       *Hub
	connected atomic.Bool
	// inTransit, if set, runs once between the proposal of a command and its commit. An error loses the command.
	inTransit func() error
}

func (f *follower) Do(ctx context.Context, caller *provisionrv1.Caller, id string, c *raftlogv1.Command) (*provisionrv1.Version, error) {
	if happen := f.inTransit; happen != nil {
		f.inTransit = nil
		if err := happen(); err != nil {
			return nil, err
		}
	}
	return f.fakeRaft.Do(ctx, caller, id, c)
}

func (f *follower) Sync(context.Context, provisionrv1.Consistency) error {
	if !f.connected.Load() {
		return errs.New(errs.Unavailable, "no leader")
	}
	return nil
}

// sessionAtFollower runs a hub with one session. The context ends with the session.
func sessionAtFollower(t *testing.T) (*follower, *session, context.Context) {
	f := &follower{fakeRaft: newFakeRaft(t)}
	h, err := New(Config{
		Member: "s1", Cluster: clusterID, State: f.store, Consensus: f, Tokens: authority{}, Authority: noRoots{}, Keys: testKeys{},
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	f.hub = h
	ctx, end := context.WithCancelCause(t.Context())
	s := &session{machine: f.launch(t, "zk", 1), level: fsm.Level, out: newOutbox(nil), end: end}
	h.addSession(s, time.Now())
	var running sync.WaitGroup
	running.Go(func() { h.Run(t.Context()) })
	t.Cleanup(running.Wait)
	synctest.Wait()
	return f, s, ctx
}

type noRoots struct{ Authority }

func (noRoots) RootsPEM() []byte { return nil }

// A server that cannot reach the leader may have stale state, so a newly connected agent gets nothing until the server has caught up.
func TestLaggingServerSendsNoDesiredState(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, s, _ := sessionAtFollower(t)
		f.launch(t, "zk", 2) // Applying a log entry does not show that the server has caught up.
		if time.Sleep(2 * syncInterval); s.out.hasOfferedState() {
			t.Error("the machine got a state that may be older than its own")
		}
		f.connected.Store(true)
		if time.Sleep(2 * syncInterval); !s.out.hasOfferedState() {
			t.Error("the machine got no state after the server had caught up")
		}
	})
}

// A server that loses the leader keeps its agents through a short outage, such as an election. After cutOffAfter it disconnects them,
// so that they move to other servers.
func TestCutOffServerReleasesItsAgents(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, _, session := sessionAtFollower(t)
		f.connected.Store(true)
		time.Sleep(time.Minute)
		f.connected.Store(false)
		if time.Sleep(cutOffAfter / 2); session.Err() != nil {
			t.Errorf("an election ends the session: %v", context.Cause(session))
		}
		if time.Sleep(cutOffAfter); !errs.Is(context.Cause(session), errs.Unavailable) {
			t.Errorf("the session's end is %v, want unavailable", context.Cause(session))
		}
		if f.hub.Behind() == "" {
			t.Error("Behind() is empty, want the reason why the server sent its agents away")
		}
	})
}
