package consensus

import (
	"errors"
	"net"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/provisionr/provisionr/server/cluster/transport"
)

// pipes is a network in which every connection leads back to its listener.
type pipes struct{ *transport.Queue }

func (p pipes) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	client, server := net.Pipe()
	p.Put(server)
	return client, nil
}

// Safeguard: Responses, requests, appends and truncations wait for the log's pending sync, and a failed sync stops the member.
func TestNothingPassesAnOverlappedSync(t *testing.T) {
	// A leader syncs its log in the background (the "overlap"). Each action below relies on the log being durable. It is started while
	// a sync is blocked, and must wait for the sync and return the sync's result.
	entries := []*raft.Log{{Index: 1}}
	for name, action := range map[string]func(*testing.T, *relay, *logStore) error{
		"a follower's response": func(_ *testing.T, r *relay, _ *logStore) error {
			go func() {
				rpc := <-r.NetworkTransport.Consumer()
				rpc.Respond(&raft.AppendEntriesResponse{Success: true}, nil)
			}()
			return r.AppendEntries("b", "b", &raft.AppendEntriesRequest{Entries: entries}, &raft.AppendEntriesResponse{})
		},
		"another leader's request": func(t *testing.T, r *relay, _ *logStore) error {
			refused := make(chan raft.RPCResponse, 1)
			go r.deliver(t.Context(), raft.RPC{RespChan: refused})
			select {
			case <-r.Consumer():
				return nil
			case response := <-refused:
				return response.Error
			}
		},
		"an append":    func(_ *testing.T, _ *relay, l *logStore) error { return l.StoreLogs(entries) },
		"a truncation": func(_ *testing.T, _ *relay, l *logStore) error { return l.DeleteRange(1, 1) },
	} {
		for _, result := range []error{nil, syscall.EIO} {
			synctest.Test(t, func(t *testing.T) {
				l, err := openLogStore(t.TempDir())
				must(t, err)
				defer l.Close()
				var fatal error
				l.overlap.allowed, l.overlap.fatal = func() bool { return true }, func(err error) { fatal = err }
				network := raft.NewNetworkTransport(pipes{transport.NewQueue(address("a"))}, 0, time.Minute, t.Output())
				defer network.Close()
				r := newRelay(network, l.overlap.wait)

				disk, done := make(chan error), make(chan error, 1)
				must(t, l.overlap.run(entries, func() error { return <-disk }))
				go func() { done <- action(t, r, l) }()
				if synctest.Wait(); len(done) > 0 {
					t.Errorf("%s did not wait for the sync", name)
				}
				disk <- result
				if err := <-done; !errors.Is(err, result) || !errors.Is(fatal, result) {
					t.Errorf("%s after a sync with result %v: %v; the member stopped with %v; want the sync's result for both", name, result, err, fatal)
				}
			})
		}
	}
}

// Only a leader may sync in the background, and only entries with commands. For a follower's command and a leader's configuration
// change, run must sync before it returns, and so return the sync's error.
func TestOnlyALeadersCommandsAreOverlapped(t *testing.T) {
	for leads, kind := range map[bool]raft.LogType{false: raft.LogCommand, true: raft.LogConfiguration} {
		o := overlap{allowed: func() bool { return leads }}
		if o.run([]*raft.Log{{Type: kind}}, func() error { return syscall.EIO }) == nil {
			t.Errorf("leads=%v: a %v was stored before its sync", leads, kind)
		}
	}
}

// A failed write is fatal only if it changed the log anyway, because Raft would then be wrong about the log's contents.
func TestFailedWriteThatTookEffectStopsTheMember(t *testing.T) {
	l, err := openLogStore(t.TempDir())
	must(t, err)
	defer l.Close()
	var fatal error
	l.overlap.fatal = func(err error) { fatal = err }
	must(t, l.storeInBolt([]*raft.Log{{Index: 1}, {Index: 2}}))
	if l.changeBolt(func() error { return syscall.ENOSPC }) == nil || fatal != nil {
		t.Errorf("a failure that changed nothing stopped the member with %v", fatal)
	}
	_ = l.changeBolt(func() error { return errors.Join(l.bolt.DeleteRange(2, 2), syscall.EIO) })
	if err := l.StoreLogs([]*raft.Log{{Index: 3}}); !errors.Is(fatal, syscall.EIO) || err == nil {
		t.Errorf("the member stopped with %v, and the next write returned %v; want EIO and an error", fatal, err)
	}
}
