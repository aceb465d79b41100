package session

import (
	"log/slog"
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/version"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// Safeguard: An agent that is older than the previous release gets no desired state.
func TestOnlySupportedAgentsGetADesiredState(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	for level, want := range map[uint32]bool{0: false, version.Previous.Level - 1: false, version.Previous.Level: true, fsm.Level: true} {
		s := &session{machine: sessions[0].machine, level: level, out: newOutbox(nil)}
		if p.offer(l.store.Read(), []*session{s}); s.out.hasOfferedState() != want {
			t.Errorf("level %d: got a desired state: %t, want %t", level, !want, want)
		}
	}
}

// hasOfferedState reports whether a desired state was offered.
func (o *outbox) hasOfferedState() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.offered != nil
}

// newTestPusher returns the state of a push loop, which sends desired states to agents, with sessions for the three machines of pool
// "zk". The first two have received their state, and the third still waits for the server to catch up. Nothing runs in the background:
// tests call serveChanged, which returns the number of sessions that it considered for an update ("visited").
func newTestPusher(t *testing.T) (*fakeRaft, *pusher, []*session) {
	l := newFakeRaft(t)
	h, err := New(Config{
		Member: "s1", Cluster: clusterID, State: l.store, Consensus: l, Tokens: authority{}, Authority: noRoots{}, Keys: testKeys{},
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	var sessions []*session
	for i := range uint32(3) {
		sessions = append(sessions, &session{machine: l.launch(t, "zk", i+1), level: fsm.Level, out: newOutbox(nil)})
		h.addSession(sessions[i], time.Now())
	}
	p := newPusher(h)
	p.refreshSSH()
	h.release(sessions[:2])
	p.serveNew()
	p.serveChanged(time.Now())
	return l, p, sessions
}

func TestOnlyAffectedSessionsAreVisited(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	report := &raftlogv1.ReportMachine{Id: sessions[0].machine, Agent: &provisionrv1.AgentStatus{Version: "new"}}
	l.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}})
	if got := p.serveChanged(time.Now()); got != 0 {
		t.Errorf("a report: %d sessions were visited, want 0", got)
	}
	l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	if got := p.serveChanged(time.Now()); got != 2 {
		t.Errorf("a ready member: %d sessions were visited, want the 2 that are current", got)
	}
}

func TestOtherPoolsAreNotVisited(t *testing.T) {
	l, p, _ := newTestPusher(t)
	l.mustCommit(t, apply(poolObject("other",
		&provisionrv1.PoolSpec{Size: 1, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}})))
	l.launch(t, "other", 1)
	if got := p.serveChanged(time.Now()); got != 0 {
		t.Errorf("%d sessions were visited, want 0", got)
	}
}

// A peer's readiness waits for the next rate-limited round of updates, which is not a missed update. The test then discards the pending
// round, and missedUpdates must report the peer.
func TestOverlookedSessionIsNamed(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	p.nextRoundAt = time.Now().Add(time.Hour)
	l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	p.serveChanged(time.Now())
	if got := p.missedUpdates(sessions[:2]); len(got) > 0 {
		t.Errorf("missed updates = %v, want none while the round is pending", got)
	}
	clear(p.pendingForAll)
	if got := p.missedUpdates(sessions[:2]); len(got) != 1 || got[0] != sessions[1].machine {
		t.Errorf("got %v, want the peer", got)
	}
}

// A machine goes from ready to unreachable and back between two passes, so the passes see no difference. A session that began in
// between has seen it unreachable, and must still be corrected.
func TestNewSessionLearnsThatAChangeWasUndone(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	p.serveChanged(time.Now())
	l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_UNREACHABLE)
	p.release(sessions[2:])
	p.serveNew()
	seen := sessions[2].out.offered
	l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	if p.serveChanged(time.Now()); !sessions[2].out.offered.NeedsSending(seen) {
		t.Error("the session still has the state in which its peer was unreachable")
	}
}

func TestMembershipChangesAreRateLimited(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	now := time.Now()
	p.nextRoundAt = now.Add(time.Second)
	l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	if got := p.serveChanged(now); got != 1 || !p.pendingForAll["zk"] {
		t.Errorf("%d sessions were visited, want only the machine's own", got)
	}
	if got := p.serveChanged(p.nextRoundAt); got != 2 || len(p.pendingForAll) > 0 {
		t.Errorf("later, %d sessions were visited, want both", got)
	}
}

// A desired state consists of components. A full transfer sends those that the agent lacks, and then the list of all ("desired"). Later
// changes are sent as one incremental "update".
func TestOutboxSendsWhatTheAgentLacks(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	o := &sessions[0].out
	o.cached = [][]byte{o.offered.Desired().GetComponents()[0].GetHash()}
	expect := func(when, want string) {
		t.Helper()
		p.serveChanged(time.Now())
		got := ""
		for m, _ := o.next(); m != nil; m, _ = o.next() {
			if kind := m.ProtoReflect(); m.GetTrust() == nil && m.GetReceipt() == nil && m.GetSshAccess() == nil {
				got += string(kind.WhichOneof(kind.Descriptor().Oneofs().Get(0)).Name()) + " "
			}
		}
		if got != want {
			t.Errorf("%s: sent %q, want %q", when, got, want)
		}
	}
	expect("at first", "component component desired ")
	l.setPhase(t, sessions[1].machine, provisionrv1.Phase_PHASE_READY)
	expect("a ready peer", "update ")
	o.want(&agentv1.Want{Whole: true})
	expect("on request", "component component component component desired ")
}

func TestChangeOfMembersWaitsOneRoundAtMost(t *testing.T) {
	l, p, _ := newTestPusher(t)
	now := time.Now()
	for size := range uint32(20) {
		debian := &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"}
		l.mustCommit(t, apply(poolObject("zk", &provisionrv1.PoolSpec{Size: 3 + size, Os: debian})))
		p.serveChanged(now)
	}
	if wait := p.nextRoundAt.Sub(now); wait != 2*namesEvery {
		t.Errorf("after 20 rounds to two sessions, the next waits %s, want the time for one round", wait)
	}
}

// The pause after a pass is five times its duration, but at least PushInterval and at most a second.
func TestSlowPassDelaysTheNextChangeByASecondAtMost(t *testing.T) {
	h := &Hub{cfg: Config{PushInterval: 100 * time.Millisecond}}
	for took, want := range map[time.Duration]time.Duration{
		time.Millisecond: 100 * time.Millisecond, 50 * time.Millisecond: 250 * time.Millisecond, 12 * time.Second: time.Second,
	} {
		if got := h.restAfter(took); got != want {
			t.Errorf("after a pass of %v it rests for %v, want %v", took, got, want)
		}
	}
}
