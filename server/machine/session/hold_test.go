package session

import (
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// afterUnprovenReport simulates an agent that has applied (converged to) and checked (proven) desired state 1, and then reports that it
// has applied state 2 but not checked it yet. The server normally defers such a report, to commit it together with the check results.
//
// edit modifies the second report. f then runs the test. Its argument commands sleeps for a duration and returns the number of Raft
// commands committed since the second report.
func afterUnprovenReport(t *testing.T, edit func(*agentv1.Report), f func(h *Hub, s *session, commands func(after time.Duration) uint64)) {
	synctest.Test(t, func(t *testing.T) {
		log, s, _ := sessionAtFollower(t)
		h := log.hub
		h.reports.add(s, &agentv1.Report{Sequence: 1, Converged: true, DesiredHash: []byte{1}, ProvenHash: []byte{1}}, h.eventLimit)
		time.Sleep(time.Second)
		before := log.store.Read().Version().GetIndex()
		converged := &agentv1.Report{
			Sequence: 2, Converged: true, DesiredHash: []byte{2}, ProvenHash: []byte{1},
			Changes: []*agentv1.ResourceChange{{Resource: "file/a"}},
		}
		edit(converged)
		h.reports.add(s, converged, h.eventLimit)
		f(h, s, func(after time.Duration) uint64 {
			time.Sleep(after)
			return log.store.Read().Version().GetIndex() - before
		})
	})
}

// A report that only says "converged" is deferred, and committed in one command with the proofs that follow it.
func TestConvergedWaitsForItsProofs(t *testing.T) {
	afterUnprovenReport(t, func(*agentv1.Report) {}, func(h *Hub, s *session, commands func(time.Duration) uint64) {
		if got := commands(time.Second); got != 0 {
			t.Errorf("%d commands before the proofs, want 0", got)
		}
		h.reports.add(s, &agentv1.Report{Sequence: 3, Converged: true, DesiredHash: []byte{2}, ProvenHash: []byte{2}}, h.eventLimit)
		if soon, late := commands(100*time.Millisecond), commands(2*waitForProofs); soon != 1 || late != 1 {
			t.Errorf("%d commands with the proofs and %d in all, want 1", soon, late)
		}
	})
}

func TestConvergedDoesNotWaitForEver(t *testing.T) {
	afterUnprovenReport(t, func(*agentv1.Report) {}, func(_ *Hub, _ *session, commands func(time.Duration) uint64) {
		if got := commands(waitForProofs + 2*reportRetryDelay); got != 1 {
			t.Errorf("%d commands, want 1", got)
		}
	})
}

func TestReportWithOtherContentIsNotDeferred(t *testing.T) {
	for name, edit := range map[string]func(*agentv1.Report){
		"failure":   func(r *agentv1.Report) { r.Converged, r.Failed = false, true },
		"interrupt": func(r *agentv1.Report) { r.Interrupts = []string{"restart app"} },
		"message":   func(r *agentv1.Report) { r.Message = "the clock is off" },
		"event":     func(r *agentv1.Report) { r.Changes[0].Drift = true },
		"proof":     func(r *agentv1.Report) { r.Proofs = []*agentv1.Proof{{Assumption: "clock"}} },
		"facts":     func(r *agentv1.Report) { r.Facts = &agentv1.Facts{} },
		"restart":   func(r *agentv1.Report) { r.StartedServices = true },
		"unsettled": func(r *agentv1.Report) { r.DesiredHash, r.ProvenHash = []byte{1}, []byte{} },
	} {
		afterUnprovenReport(t, edit, func(_ *Hub, _ *session, commands func(time.Duration) uint64) {
			if got := commands(100 * time.Millisecond); got != 1 {
				t.Errorf("%s: %d commands, want 1", name, got)
			}
		})
	}
}

// A deferred report is acknowledged before it is committed, because the agent sends its proofs only after the acknowledgement.
func TestDeferredReportIsAcknowledged(t *testing.T) {
	m := startServer(t, nil)
	a := m.join(t, m.log.launch(t, "zk", 1))
	a.mustConnect(m)
	for _, n := range []byte{1, 2} {
		a.send(reportMessage(&agentv1.Report{Sequence: uint64(n), Converged: true, DesiredHash: []byte{n}, ProvenHash: []byte{1}}))
		a.receive(func(m *agentv1.ServerMessage) bool { return m.GetReportAck().GetSequence() == uint64(n) })
	}
	if got := m.log.store.Read().Machine(a.id).GetStatus().GetAgent().GetDesiredHash(); got != "01" {
		t.Errorf("the stored hash is %q at the second acknowledgement, want the first: the agent cannot send its proofs before", got)
	}
}
