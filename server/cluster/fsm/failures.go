package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/poolview"
)

// setFailures sets a machine's failure and warnings from the leader's command, and records events for some kinds of new warning. The
// caller stores m.
func (a *applier) setFailures(m *provisionrv1.Machine, c *raftlogv1.SetPhase) {
	s, before := m.Status, m.GetStatus().GetWarnings()
	a.dnsChanged = a.dnsChanged || s.GetStillServes() != c.GetStillServes() || s.GetLastResort() != c.GetLastResort()
	s.Failure = rules.CleanFailure(c.GetFailure())
	s.StillServes, s.LastResort, s.FailsGate = c.GetStillServes(), c.GetLastResort(), c.GetFailsGate()
	s.Warnings, s.Repair = nil, nil
	if c.GetRepair() != nil && c.GetTo() == provisionrv1.Phase_PHASE_UNREACHABLE {
		s.Repair = state.ShallowCopy(c.GetRepair())
		s.Repair.BlockedBy, s.Repair.KeptDisks = clip(s.Repair.BlockedBy, maxDetail), clip(s.Repair.KeptDisks, maxDetail)
	}
	if s.Failure != nil { // CleanFailure drops InstanceState because agents must not set it. This command is the leader's.
		s.Failure.InstanceState = clip(c.GetFailure().GetInstanceState(), maxName)
	}
	for _, w := range rules.AtMost(c.GetWarnings(), rules.MaxWarnings) {
		w = rules.CleanFailure(w)
		s.Warnings = append(s.Warnings, w)
		known := slices.ContainsFunc(before, func(b *provisionrv1.Failure) bool { return b.GetSubject() == w.GetSubject() })
		switch {
		case known:
		case w.GetKind() == provisionrv1.FailureKind_FAILURE_KIND_DISK:
			a.recordFailure(event.DiskLow.New(m, findings.Headline(m.GetSpec().GetSlot(), w)), w)
		case w.GetSubject() == poolview.BackupFailed:
			a.recordFailure(event.DataBackupFailed.New(m, findings.Headline(m.GetSpec().GetSlot(), w)), w)
		case w.GetSubject() == poolview.BackupSuspect:
			a.recordFailure(event.DataBackupSuspect.New(m, findings.Headline(m.GetSpec().GetSlot(), w)), w)
		case strings.HasPrefix(w.GetSubject(), "certificate/"):
			a.recordFailure(event.CertificateOverdue.New(m, m.GetSpec().GetSlot()+": "+w.GetCause()), w)
		}
	}
}

// recordFailure records an event with its failure, which may be nil.
func (a *applier) recordFailure(e *provisionrv1.Event, f *provisionrv1.Failure) {
	e.Failure = f
	a.record(e)
}

// countRepetition merges a repeated failure into its earlier event by incrementing that event's count, and reports whether it did. A
// failure is a repetition if the same resource has failed on the machine with the same generation, and the machine has not become ready
// since.
func (a *applier) countRepetition(e *provisionrv1.Event) bool {
	f := e.GetFailure()
	// UpdateEvent visits events from newest to oldest. The callback returns the updated event, if any, and whether to stop.
	return f != nil && a.UpdateEvent(func(earlier *provisionrv1.Event) (*provisionrv1.Event, bool) {
		if earlier.GetMachine() != e.GetMachine() {
			return nil, false
		}
		was := earlier.GetFailure()
		if earlier.GetReason() != e.GetReason() || was.GetSubject() != f.GetSubject() || was.GetGeneration() != f.GetGeneration() {
			return nil, event.MachineReady.Is(earlier)
		}
		next := state.ShallowCopy(earlier)
		next.Message, next.Failure = e.GetMessage(), f
		next.Count, next.LastTime = max(earlier.GetCount(), 1)+1, cmp.Or(e.GetTime(), a.now)
		return next, true
	})
}
