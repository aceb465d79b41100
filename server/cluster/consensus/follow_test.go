package consensus

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/cluster/transport"
	"github.com/provisionr/provisionr/server/state"
)

// fakeLeader sends hand-made Raft requests to one real follower, on behalf of any number of successive leaders.
type fakeLeader struct {
	*testing.T
	dir     string
	node    *Node
	network *raft.NetworkTransport
}

// history is a leader's log, written as the term of each entry from index 1 on. For example, history{1, 1, 2} has two entries of term 1
// and a third of term 2. The last element is also the leader's current term.
type history []uint64

func (h history) term() uint64 { return h[len(h)-1] }

// entries returns the entries with indexes in (after, last]. Each records an event whose message is its term.
func (h history) entries(after, last uint64) (entries []*raft.Log) {
	for i := after; i < last; i++ {
		event := &raftlogv1.RecordEvent{Event: &provisionrv1.Event{Reason: "Term", Message: string(rune('0' + h[i]))}}
		data, _ := proto.Marshal(&raftlogv1.Entry{Requests: []*raftlogv1.Request{
			{Command: &raftlogv1.Command{Kind: &raftlogv1.Command_RecordEvent{RecordEvent: event}}},
		}})
		entries = append(entries, &raft.Log{Index: i + 1, Term: h[i], Data: data, Extensions: checksum(data)})
	}
	return entries
}

func withFollower(t *testing.T, test func(*fakeLeader)) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeLeader{T: t, dir: t.TempDir()}
		s.start()
		defer s.stop()
		test(s)
	})
}

func (s *fakeLeader) start() {
	store, log, queue := state.New(), slog.New(slog.DiscardHandler), transport.NewQueue(address("follower"))
	node, err := Open(Config{
		Name: "follower", Address: "follower", DataDir: s.dir, Listener: queue, Conns: struct{ Conns }{},
		Dial:  func(context.Context, string, string) (net.Conn, error) { return nil, errors.ErrUnsupported },
		Store: store, FSM: fsm.New(store, fsm.Level, log), Logger: log, MinFree: 1,
	})
	must(s, err)
	s.node, s.network = node, raft.NewNetworkTransport(dialer{transport.NewQueue(address("leader")), pipes{queue}}, 0, time.Hour, io.Discard)
}

// dialer listens in one place and connects to another.
type dialer struct {
	net.Listener
	to pipes
}

func (d dialer) Dial(a raft.ServerAddress, t time.Duration) (net.Conn, error) { return d.to.Dial(a, t) }

func (s *fakeLeader) stop() { must(s, errors.Join(s.network.Close(), s.node.Close())) }

// send sends an AppendEntries request from the leader whose log is h. For example, send(h, 3, 5, 4) sends the entries after 3 up to 5,
// with the commit index 4. Only a stopped follower returns an error.
func (s *fakeLeader) send(h history, after, last, commit uint64) error {
	req := &raft.AppendEntriesRequest{
		RPCHeader: ownHeader, Term: h.term(), PrevLogEntry: after, Entries: h.entries(after, last), LeaderCommitIndex: commit,
	}
	if after > 0 {
		req.PrevLogTerm = h[after-1]
	}
	return s.network.AppendEntries("follower", "follower", req, &raft.AppendEntriesResponse{})
}

func (s *fakeLeader) snapshotOf(h history, index uint64) (*raft.InstallSnapshotRequest, *bytes.Buffer) {
	store, data := state.New(), &bytes.Buffer{}
	machine := fsm.New(store, fsm.Level, slog.New(slog.DiscardHandler))
	for _, e := range h.entries(0, index) {
		machine.Apply(e.Index, e.Data)
	}
	must(s, store.Read().Save(data))
	return &raft.InstallSnapshotRequest{
		RPCHeader: ownHeader, SnapshotVersion: raft.SnapshotVersionMax, Term: h.term(), LastLogIndex: index, LastLogTerm: h[index-1],
		Size: int64(data.Len()), Configuration: raft.EncodeConfiguration(raft.Configuration{}),
	}, data
}

// install sends a snapshot of h up to index, and expects the follower to accept it.
func (s *fakeLeader) install(h history, index uint64) {
	req, data := s.snapshotOf(h, index)
	var resp raft.InstallSnapshotResponse
	if must(s, s.network.InstallSnapshot("follower", "follower", req, &resp, data)); !resp.Success {
		s.Errorf("the snapshot at %d was rejected", index)
	}
}

func (s *fakeLeader) wantApplied(want history) {
	s.Helper()
	synctest.Wait()
	var got history
	for e := range s.node.config.Store.Read().Events(0) {
		got = append(got, uint64(e.GetMessage()[0]-'0'))
	}
	if !slices.Equal(got, want) {
		s.Errorf("the follower has applied entries of the terms %v, want %v", got, want)
	}
}

func TestEntriesAfterASnapshotCanBeSentTwice(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		h := history{1, 1, 1, 1, 1, 1}
		s.install(h, 3)
		s.send(h, 3, 5, 3) // The response is lost.
		s.send(h, 3, 6, 6)
		s.wantApplied(h)
	})
}

// Safeguard: A leader's snapshot that is older than a server's state does not take it back.
func TestOldSnapshotDoesNotTakeTheStateBack(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		h := history{1, 1, 1, 1, 1}
		s.install(h, 4)
		s.send(h, 4, 5, 5)
		s.install(h, 2)
		s.wantApplied(h)
	})
}

// Safeguard: Installing a snapshot leaves no uncommitted entry that the server could pass on as a leader.
func TestSnapshotReplacesAConflictingLog(t *testing.T) {
	for length := range uint64(4) {
		for _, restart := range []bool{false, true} {
			withFollower(t, func(s *fakeLeader) {
				// The leader of term 1 sends two to five entries, but commits only the first. The leader of term 2, whose log is h, has
				// different entries from index 2 on, and sends a snapshot up to index 3.
				h := history{1, 2, 2, 2, 2, 2}
				s.send(history{1, 1, 1, 1, 1}, 0, 2+length, 1)
				if s.install(h, 3); restart {
					s.stop()
					s.start()
				}
				if s.node.storage.cache.GetLog(2, &raft.Log{}) == nil {
					s.Error("as a leader, this member could pass on an entry that was never committed")
				}
				s.send(h, 3, 3, 6)
				s.wantApplied(h[:3])
				s.send(h, 3, 6, 6)
				s.wantApplied(h)
			})
		}
	}
}

// Safeguard: A restart finishes an interrupted installation of a snapshot, and drops the entries that were never committed.
func TestInterruptedInstallationIsFinished(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		s.send(history{1, 1, 1}, 0, 3, 1)
		req, data := s.snapshotOf(history{1, 2, 2}, 3)
		// Passing the snapshot directly to Raft skips the node's clean-up of the log, as a crash would.
		must(s, s.node.transport.roundTrip(s.Context(), req, data).Error)
		s.stop()
		s.start()
		if s.node.storage.cache.GetLog(2, &raft.Log{}) == nil {
			s.Error("the log still has an entry that was never committed")
		}
	})
}

// The follower has four uncommitted entries of term 1. A new leader, whose entries 3 and 4 differ, sends only entry 2 but the commit
// index 4. The follower must not apply its own stale entries 3 and 4.
func TestOnlyMatchingEntriesAreCommitted(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		s.send(history{1, 1, 1, 1}, 0, 4, 0)
		h := history{1, 1, 2, 2}
		s.send(h, 1, 2, 4)
		s.wantApplied(h[:2])
	})
}

func TestSnapshotIsNotInstalledWhileAnotherIsTaken(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		h := history{1, 1, 1}
		own, err := raftFSM{s.node}.Snapshot()
		must(s, err)
		go s.install(h, 3)
		s.wantApplied(nil)
		own.Release()
		s.wantApplied(h)
	})
}

func TestLeaderThatDiesWithinASnapshotBlocksNoOther(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		req, _ := s.snapshotOf(history{1, 1}, 2)
		go s.network.InstallSnapshot("follower", "follower", req, &raft.InstallSnapshotResponse{}, &bytes.Buffer{})
		synctest.Wait()
		h, began := history{1, 1, 2}, time.Now()
		if s.send(h, 0, 3, 3); time.Since(began) > rpcTimeout {
			s.Errorf("the next leader waited for %s, want at most rpcTimeout", time.Since(began))
		}
		s.wantApplied(h)
	})
}

// A leader of term 1 restored a backup as entry 4, and reached only this follower. The next leader has a different entry 4. The
// follower cannot undo the snapshot, so it must stop, wherever the new leader's entries begin.
func TestFollowerOfAnAbandonedRestoreStops(t *testing.T) {
	for after := range uint64(5) {
		withFollower(t, func(s *fakeLeader) {
			s.install(history{1, 1, 1, 1}, 4)
			if err := s.send(history{1, 1, 1, 2, 2}, after, 5, 5); err == nil || s.node.config.FSM.Stopped() == nil {
				s.Errorf("the follower goes on with a state that the others never had: entries after %d got %v", after, err)
			}
		})
	}
}

// A delayed request from the leader of term 3 contradicts the follower's snapshot. The follower must ignore it instead of stopping,
// because it is already in term 4.
func TestLateRequestOfADeposedLeaderStopsNobody(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		h := history{1, 2, 4} // The leader of term 4 commits an entry of term 2, which that of term 3 lacked.
		s.install(h, 2)
		s.send(history{1, 3}, 1, 2, 1)
		s.send(h, 2, 3, 3)
		s.wantApplied(h)
	})
}

// Safeguard: Recovery continues after the newest snapshot, and so loses nothing that it holds.
func TestRecoveryContinuesAfterTheNewestSnapshot(t *testing.T) {
	withFollower(t, func(s *fakeLeader) {
		// The state of a restored backup is older than the snapshot that brings it.
		req, data := s.snapshotOf(history{1, 1}, 2)
		req.LastLogIndex = 100
		must(s, s.network.InstallSnapshot("follower", "follower", req, &raft.InstallSnapshotResponse{}, data))
		s.stop()
		d, err := OpenDisk(s.dir, slog.New(slog.DiscardHandler))
		must(s, err)
		must(s, errors.Join(d.replace(d.store.Read(), &provisionrv1.Member{Metadata: &provisionrv1.Metadata{Name: "follower"}, RaftAddress: "follower"}), d.Close()))
		if s.start(); s.node.storage.base != (position{101, 2}) {
			s.Errorf("the recovered log continues from %+v, want index 101 and term 2", s.node.storage.base)
		}
	})
}
