package session

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// overwriteReport lets a session report, and then commits a report that its former server sent.
func overwriteReport(t *testing.T) (*Hub, *session, context.Context) {
	f, s, ctx := sessionAtFollower(t)
	f.connected.Store(true)
	f.hub.reports.add(s, &agentv1.Report{PoolGeneration: 9, Interrupts: []string{"restart app"}}, f.hub.eventLimit)
	if time.Sleep(2*syncInterval + time.Second); ctx.Err() != nil {
		t.Fatalf("the session ended although its report stands: %v", context.Cause(ctx))
	}
	late := &raftlogv1.ReportMachine{Id: s.machine, Agent: &provisionrv1.AgentStatus{PoolGeneration: 8}}
	f.must(t, &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: late}})
	return f.hub, s, ctx
}

func TestLateReportDoesNotLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, session := overwriteReport(t)
		if time.Sleep(syncInterval); session.Err() == nil {
			t.Error("the agent will not repeat its request for a turn")
		}
	})
}

func TestNextReportDoesNotHideALateOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, session := overwriteReport(t)
		h.reports.add(s, &agentv1.Report{PoolGeneration: 9}, h.eventLimit)
		if time.Sleep(syncInterval); session.Err() == nil {
			t.Error("the agent will not repeat its proofs")
		}
	})
}

func TestLateReportKillsNoCommand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, session := overwriteReport(t)
		s.waiting = map[string]*exchange{}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if err := h.Exec(ctx, s.machine, s.slot, &provisionrv1.ExecRequest{Command: []string{"backup"}}, nil); ctx.Err() == nil || session.Err() != nil {
			t.Errorf("the command ended with %v, and its session with %v", err, context.Cause(session))
		}
		if time.Sleep(syncInterval); session.Err() == nil {
			t.Error("the session outlives the command")
		}
	})
}
