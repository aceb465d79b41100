package fsm

import (
	"fmt"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// recordRestart records that a silent machine is about to be restarted, or what its provider answered. A pause that was committed
// first refuses the former.
func (a *applier) recordRestart(c *raftlogv1.RecordRestart) *errs.Error {
	m, err := a.machine(c.GetId())
	if err != nil {
		return err
	}
	slot, s := m.GetSpec().GetSlot(), m.Status
	switch answers := c.GetAccepted() || c.GetError() != ""; {
	case s.GetPhase() != provisionrv1.Phase_PHASE_UNREACHABLE:
		return errs.New(errs.Conflict, "machine %s is %s: it is not restarted", slot, state.PhaseName(s.GetPhase()))
	case answers && s.GetRestart() == nil:
		return errs.New(errs.Conflict, "machine %s is not being restarted", slot)
	case c.GetAccepted():
		s.Restart.Accepted = true
	case answers:
		s.Restart.Error = clip(c.GetError(), maxDetail)
		a.event("RestartFailed", fmt.Sprintf("the provider did not restart %s: %s", slot, s.GetRestart().GetError()), true, "", m)
	case a.Paused(a.Pool(m.GetSpec().GetPool())):
		return errs.New(errs.Conflict, "machine %s is not restarted while its pool is paused", slot)
	case s.GetHold() != nil:
		return errs.New(errs.Conflict, "machine %s is not restarted while it is held", slot)
	default:
		s.Restart = &provisionrv1.Restart{Since: a.now}
		a.event("RestartBegun", slot+" is restarted through its provider, because its agent is silent", true, "", m)
	}
	a.Put(m)
	return nil
}
