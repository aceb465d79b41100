package session

import (
	"log/slog"
	"testing"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/fsm"
)

func TestOldAgentGetsOnlyWhatItUnderstands(t *testing.T) {
	m := start(t, nil)
	m.log.must(t, putMember(&provisionrv1.Member{Metadata: named("s1"), FeatureLevel: fsm.Level, AgentAddress: "192.0.2.1:7444"}), raise(fsm.Level))
	m.log.must(t, apply(poolObject("new", &provisionrv1.PoolSpec{
		Size: 2, Os: &provisionrv1.OperatingSystem{Distribution: "debian", Release: "12"},
		Files: []*provisionrv1.File{{Path: "/srv/data", Directory: true, Owner: "999"}},
	})))
	for i, level := range []uint32{0, fsm.Level} {
		a := m.join(t, m.log.launch(t, "new", uint32(i+1)))
		a.level = level
		a.mustConnect(m)
		a.say(reportMessage(&agentv1.Report{Sequence: 1}))
		a.hear(func(m *agentv1.ServerMessage) bool { return m.GetReportAck() != nil })
		s, err := m.session(a.id)
		if err != nil {
			t.Fatal(err)
		}
		m.offer(m.log.store.Read(), []*session{s})
		stored := m.log.store.Read().Machine(a.id).GetStatus().GetAgent().GetLevel()
		if got, want := s.out.started(), level == fsm.Level; got != want || stored != level {
			t.Errorf("level %d is stored as %d; got a desired state: %t, want %t", level, stored, got, want)
		}
	}
}

// started reports whether a desired state was offered.
func (o *outbox) started() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.offered != nil
}

// pusherOf returns a pusher with three sessions, of which it has served two. Nothing runs in the background.
func pusherOf(t *testing.T) (*log, *pusher, []*session) {
	l := newLog(t)
	h, err := New(Config{
		Member: "s1", Cluster: clusterID, State: l.store, Consensus: l, Tokens: authority{}, Authority: noRoots{},
		Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	var sessions []*session
	for i := range uint32(3) {
		sessions = append(sessions, &session{machine: l.launch(t, "zk", i+1), out: newOutbox()})
		h.enter(sessions[i], time.Now())
	}
	p := &pusher{Hub: h, last: l.store.Read(), recent: map[string]bool{}}
	h.release(sessions[:2])
	p.serveNew()
	p.serveChanged()
	return l, p, sessions
}

func TestOnlyAffectedSessionsAreVisited(t *testing.T) {
	l, p, sessions := pusherOf(t)
	report := &raftlogv1.ReportMachine{Id: sessions[0].machine, Agent: &provisionrv1.AgentStatus{Version: "new"}}
	l.must(t, &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: report}})
	if got := p.serveChanged(); got != 1 {
		t.Errorf("a report: %d sessions were visited, want 1", got)
	}
	l.phase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	if got := p.serveChanged(); got != 2 {
		t.Errorf("a ready member: %d sessions were visited, want the 2 that are current", got)
	}
}

func TestNewSessionLearnsThatAChangeWasUndone(t *testing.T) {
	l, p, sessions := pusherOf(t)
	l.phase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	p.serveChanged()
	l.phase(t, sessions[0].machine, provisionrv1.Phase_PHASE_UNREACHABLE)
	p.release(sessions[2:])
	p.serveNew()
	seen := sessions[2].out.offered
	l.phase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY)
	if p.serveChanged(); sessions[2].out.offered.Equal(seen) {
		t.Error("the session still has the state in which its peer was unreachable")
	}
}
