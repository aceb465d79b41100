package session

import (
	"slices"
	"strings"
	"testing"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
	"github.com/provisionr/provisionr/server/state"
)

// An agent reports the service interruptions for which it needs permission (a turn). They are stored, truncated, but only at a feature
// level that supports turns.
func TestPendingInterruptionsAreStored(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.takesTurns = true
	a.mustConnect(m)
	report := func(sequence uint64) *provisionrv1.AgentStatus {
		t.Helper()
		a.send(reportMessage(&agentv1.Report{Sequence: sequence, Interrupts: []string{"restart db.service", strings.Repeat("x", 300)}}))
		a.receive(func(m *agentv1.ServerMessage) bool { return m.GetReportAck().GetSequence() == sequence })
		return m.log.store.Read().Machine(a.id).GetStatus().GetAgent()
	}
	if got := report(1); got.GetTakesTurns() || len(got.GetInterrupts()) != 0 {
		t.Errorf("below the level: %v, want no interruptions", got)
	}
	m.log.mustCommit(t, putMember(&provisionrv1.Member{Metadata: named("s1"), FeatureLevel: fsm.Level, AgentAddress: "192.0.2.1:7444"}),
		setFeatureLevel(fsm.Level))
	if got := report(2); !got.GetTakesTurns() || len(got.GetInterrupts()) != 2 || got.GetInterrupts()[0] != "restart db.service" || len(got.GetInterrupts()[1]) != 255 {
		t.Errorf("from the level on: %v, want both interruptions, the second cut to 255 bytes", got)
	}
}

// Servers below the feature level LevelSubjects cannot store an event's Subject, so it is left empty until the cluster has that level.
func TestEventsNameTheirResourceOnceAllServersStoreIt(t *testing.T) {
	for level, want := range map[uint32]string{state.LevelSubjects - 1: "", state.LevelSubjects: "file//a b"} {
		m := startServer(t, nil)
		self := &provisionrv1.Member{Metadata: named("s1"), FeatureLevel: fsm.Level, AgentAddress: "192.0.2.1:7444"}
		m.log.mustCommit(t, putMember(self), setFeatureLevel(level))
		a := m.join(t, m.log.launch(t, "zk", 1))
		a.mustConnect(m)
		a.send(reportMessage(&agentv1.Report{Sequence: 1, Changes: []*agentv1.ResourceChange{{Resource: "file//a b", Drift: true}}}))
		a.receive(isAck)
		events := slices.Collect(m.log.store.Read().Events(0))
		if !slices.ContainsFunc(events, func(e *provisionrv1.Event) bool { return e.Reason == "DriftRepaired" && e.Subject == want }) {
			t.Errorf("level %d: got %v, want a repair with the subject %q", level, events, want)
		}
	}
}
