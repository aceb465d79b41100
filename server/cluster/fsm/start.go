package fsm

import (
	"cmp"
	"fmt"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
)

// forgetStartsAfter is the time without an attempt to start a machine after which the attempts are counted from 1 again.
const forgetStartsAfter = 24 * time.Hour

// recordStart records an attempt to start a stopped machine, or the provider's answer to it.
func (a *applier) recordStart(c *raftlogv1.RecordStart) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot, s := m.GetSpec().GetSlot(), m.Status
	switch isResponse := c.GetAccepted() || c.GetError() != ""; {
	case s.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE && !findings.DrainsSilently(m):
		return errs.New(errs.Conflict, "machine %s is %s: it is not started", slot, state.PhaseName(s.GetPhase()))
	case isResponse && s.GetStart() == nil:
		return errs.New(errs.Conflict, "machine %s is not being started", slot)
	case c.GetAccepted():
		s.Start.Accepted = true
		a.record(event.MachineStarted.New(m, slot+" had stopped, and was started through its provider"))
	case isResponse:
		s.Start.Error = clip(c.GetError(), maxDetail)
		a.record(event.StartFailed.New(m, fmt.Sprintf("%s has stopped, and the provider did not start it: %s", slot, s.Start.Error)))
	default:
		if err := a.refuseRepair(m, brake.Start, "started"); err != nil {
			return err
		}
		last := s.GetStart()
		s.Start = &provisionrv1.StartAttempt{Since: a.now, Number: 1, TryingSince: cmp.Or(last.GetTryingSince(), a.now)}
		if a.now.AsTime().Sub(last.GetSince().AsTime()) < forgetStartsAfter {
			s.Start.Number += last.GetNumber()
		}
	}
	a.Put(m)
	return nil
}

// resetStartTimeout restarts the period for which the servers try to start a stopped machine. It does so when the machine's phase
// changes, and when the machine gets a deadline again after a pause, a hold or an outage.
func resetStartTimeout(s *provisionrv1.MachineStatus, c *raftlogv1.SetPhase) {
	resumes := s.GetDeadline() == nil && c.GetDeadline() != nil
	if s.GetStart().GetTryingSince() != nil && (resumes || s.GetPhase() != c.GetTo()) {
		s.Start = state.ShallowCopy(s.Start)
		s.Start.TryingSince = nil
	}
}
