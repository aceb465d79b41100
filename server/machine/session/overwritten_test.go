package session

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
)

// overwriteReport commits a session's report, and then overwrites it with an older report that was delayed at the agent's previous
// server. The returned context ends with the session.
func overwriteReport(t *testing.T) (*Hub, *session, context.Context) {
	f, s, ctx := sessionAtFollower(t)
	f.connected.Store(true)
	f.hub.reports.add(s, &agentv1.Report{PoolGeneration: 9, Interrupts: []string{"restart app"}}, f.hub.eventLimit)
	if time.Sleep(2*syncInterval + time.Second); ctx.Err() != nil {
		t.Fatalf("the session ended although its report was still stored: %v", context.Cause(ctx))
	}
	late := &raftlogv1.ReportMachine{Id: s.machine, Agent: &provisionrv1.AgentStatus{PoolGeneration: 8}}
	f.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: late}})
	return f.hub, s, ctx
}

// Agents report only changes. So when a delayed report overwrites a newer one, the server must end the session to make the agent report
// again.
func TestLateReportDoesNotLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, _, session := overwriteReport(t)
		if time.Sleep(syncInterval); session.Err() == nil {
			t.Error("the session is still open, so the agent will not repeat its request for a turn")
		}
	})
}

// The session commits another report before the periodic check. It must still end, because the delayed report may also have overwritten
// proofs.
func TestNextReportDoesNotHideALateOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, s, session := overwriteReport(t)
		h.reports.add(s, &agentv1.Report{PoolGeneration: 9}, h.eventLimit)
		if time.Sleep(syncInterval); session.Err() == nil {
			t.Error("the session is still open, so the agent will not repeat its proofs")
		}
	})
}

// The delayed report lands while the session's own report is being committed. The session must end, whether that commit succeeds or
// times out.
func TestLateReportDuringACommitIsNoticed(t *testing.T) {
	for _, outcome := range []error{nil, context.DeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			f, s, session := sessionAtFollower(t)
			f.connected.Store(true)
			f.hub.reports.add(s, &agentv1.Report{PoolGeneration: 9}, f.hub.eventLimit)
			time.Sleep(time.Second)
			synctest.Wait()
			f.inTransit = func() error {
				late := &raftlogv1.ReportMachine{Id: s.machine, Agent: &provisionrv1.AgentStatus{Reported: &timestamppb.Timestamp{Seconds: 1}}}
				f.mustCommit(t, &raftlogv1.Command{Kind: &raftlogv1.Command_ReportMachine{ReportMachine: late}})
				return outcome
			}
			f.hub.reports.add(s, &agentv1.Report{PoolGeneration: 9}, f.hub.eventLimit)
			if time.Sleep(2 * syncInterval); session.Err() == nil {
				t.Errorf("after a commit that ended with %v, the agent will not repeat its proofs", outcome)
			}
		})
	}
}

// Safeguard: A server waits for running commands before it makes an agent reconnect to report again.
func TestLateReportDoesNotKillARunningCommand(t *testing.T) {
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

// The check for overwritten reports reads all three machines once, and afterwards only those with a new write or report.
func TestOnlyChangedRecordsAreComparedWithReports(t *testing.T) {
	l, p, sessions := newTestPusher(t)
	for _, step := range []struct {
		name string
		do   func()
		want int
	}{
		{"the first pass", func() {}, 3},
		{"nothing", func() {}, 0},
		{"a write", func() { l.setPhase(t, sessions[0].machine, provisionrv1.Phase_PHASE_READY) }, 1},
		{"a report that wrote nothing", func() { sessions[1].committed = []time.Time{time.Unix(0, 0)} }, 1},
		{"nothing again", func() {}, 0},
	} {
		step.do()
		if got := p.endOverwritten(); got != step.want {
			t.Errorf("%s: %d records were read, want %d", step.name, got, step.want)
		}
	}
}
