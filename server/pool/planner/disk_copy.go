package planner

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/brake"
	"github.com/provisionr/provisionr/server/state/poolview"
	"github.com/provisionr/provisionr/server/state/replace"
)

const (
	// copySubject is the subject of a replacement's failure to copy its slot's data.
	copySubject = "copy"
	// strandedAfter is how long a machine may fail at a provider that its pool has left before its data is copied from it anyway.
	strandedAfter = 30 * time.Second
)

// copyObstacle returns the reason why a move must wait for the copy of its disks, or "". In a move, a slot (a stable identity such as
// db-1) passes from its current machine, the holder, to a replacement at another provider or in another network.
//
// The two agents copy the data in two passes; the planner only follows their reports. The first pass runs while the holder serves, and
// must finish before the holder is interrupted. The final pass runs with the services stopped, and must finish before the replacement
// takes over the slot.
func (p *planner) copyObstacle(ps *poolState, s *slot) string {
	if !s.copying() {
		return ""
	}
	name, c := s.holder.GetSpec().GetSlot(), state.CopyProgress(s.holder, s.replacement)
	switch {
	case hasObsoleteAgent(s.holder), cannotHandOverYet(s.holder, s.Decision):
		return "the copy of its data waits for the upgrade of its agent"
	case s.holder.GetStatus().GetPhase() == unreachable:
		return "the copy of its data waits for its silent agent; " + s.lostHolderAdvice()
	case c.GetError() != "":
		p.record(event.CopyFailing.New(s.replacement, c.GetError()))
		return "the copy of its data fails, and is tried again: " + c.GetError()
	case !c.GetDone():
		return s.copyProgress()
	case s.holder.GetStatus().GetPhase() != draining && ps.rollout.Brakes(name).Against(brake.FinishCopy).Has(brake.Halts):
		return "its data is copied, and the rollout is halted" // Even a holder that is down must not try the final pass again and again.
	}
	return ""
}

// lostHolderAdvice tells the user what happens if the old machine dies during the copy.
func (s *slot) lostHolderAdvice() string {
	if s.Copies {
		return "unless that returns, a new machine starts on the old disks, and moves later"
	}
	return "unless that returns, the new machine restores the newest snapshot"
}

// copyFailure returns why the first pass of a slot's copy fails, or nil. It ignores errors while the holder's agent is disconnected,
// because the move did not cause them.
func (p *planner) copyFailure(s *slot) *provisionrv1.Failure {
	cause := state.CopyProgress(s.holder, s.replacement).GetError()
	if !s.copying() || cause == "" || state.FinalPass(s.holder) != 0 || !p.Presence[s.holder.GetMetadata().GetName()].Connected {
		return nil
	}
	f := &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: copySubject, Cause: cause, Since: timestamppb.New(p.now),
		Next: "the old machine keeps the slot, and the agents keep trying", Command: "provisionr rollout status " + s.holder.GetSpec().GetPool(),
	}
	if shown := s.replacement.GetStatus().GetFailure(); shown.GetSubject() == copySubject {
		f.Since = shown.GetSince()
	}
	return f
}

// stranded reports whether a starting machine is stuck with failure f and must be replaced, while it has the slot's data. A machine that
// fails to start is normally deleted, but this machine may have accepted writes. The caller therefore marks it degraded, so that it hands
// its data over.
func (p *planner) stranded(ps *poolState, m *provisionrv1.Machine, f *provisionrv1.Failure) bool {
	if f == nil {
		return false
	}
	d := p.replaceDecision(ps, m)
	return (d.Recovers || d.Cause != replace.None && d.Carrier != replace.NoCarrier) &&
		(poolview.SeverityOf(f) == poolview.Final || p.due(f.GetSince().AsTime().Add(strandedAfter)))
}

// copyProgress describes a pass that is under way.
func (s *slot) copyProgress() string {
	switch c := state.CopyProgress(s.holder, s.replacement); {
	case c.GetVerifying():
		return "its services are stopped, and the checksums of " + findings.Bytes(c.GetTotalBytes()) + " are being compared"
	case state.FinalPass(s.holder) != 0:
		return "its services are stopped, and the rest of its data is being copied"
	case c.GetTotalBytes() == 0:
		return "the copy of its data is beginning"
	default:
		return fmt.Sprintf("its data is being copied while it serves: %s of %s",
			findings.Bytes(min(c.GetBytes(), c.GetTotalBytes())), findings.Bytes(c.GetTotalBytes()))
	}
}

// planAbortCopy plans to return a holder to service if the final pass of its copy, or its final backup, cannot start, has failed or has
// timed out. It reports whether it planned that.
func (p *planner) planAbortCopy(ps *poolState, s *slot) bool {
	if why := p.finalBackupFailure(ps, s.holder); why != "" {
		p.add(Action{Op: AbortCopy, Machine: s.holder.GetMetadata().GetName(), Reason: why})
		return true
	}
	// Standby is when the holder was told to stop its services for the final pass. It is nil before that.
	since := s.holder.GetStatus().GetStandby()
	cannotBegin := (s.blocked() || p.copyFailure(s) != nil) && !s.reclaimed
	// A machine that has drained must not stay out of service for a replacement that is lost.
	lost := s.replacement.GetStatus().GetPhase() > unreachable || s.replacement == nil && state.Closing(s.holder) != 0
	cannotBegin = cannotBegin || s.Carrier != replace.NoCarrier && s.Moves && lost
	if since == nil && !cannotBegin {
		return false
	}
	replacedWithoutCopy := s.replacement != nil && !s.carrying()
	if s.Carrier == replace.NoCarrier && state.DisksOf(s.holder) == nil || replacedWithoutCopy {
		return false
	}
	var why string
	switch c, limit := state.CopyProgress(s.holder, s.replacement), poolview.Deadline(ps.rollout.Policy); {
	case s.blocked():
		why = s.Block.String()
	case !s.replacementViable() && s.replacement.GetStatus().GetPhase() != unreachable:
		why = "its replacement was lost"
	case c.GetError() != "" && !p.Presence[s.holder.GetMetadata().GetName()].Connected:
		why = "its agent fell silent in the final pass"
	case c.GetError() != "":
		why = c.GetError()
	// Nothing has failed, and the final pass still has time. The cases below explain a timeout.
	case !p.due(since.AsTime().Add(limit)):
		return false
	case !p.servicesStopped(ps, s):
		why = fmt.Sprintf("its agent has not stopped them within rollout.deadline (%s)", limit)
	case c.GetDone():
		why = fmt.Sprintf("its replacement was not fit to take over within rollout.deadline (%s)", limit)
	default:
		why = fmt.Sprintf("its data was not copied and verified within rollout.deadline (%s), which must allow for reading each changed file", limit)
	}
	p.add(Action{Op: AbortCopy, Machine: s.holder.GetMetadata().GetName(), Reason: why})
	return true
}

// blockFailure returns a failure if m's disks block its replacement, or nil. The failure halts a rollout, but leaves m in service.
func (p *planner) blockFailure(ps *poolState, m *provisionrv1.Machine) *provisionrv1.Failure {
	s := ps.slots[m.GetSpec().GetIndex()]
	if m != s.holder || !s.blocked() {
		return nil
	}
	return &provisionrv1.Failure{
		Kind: provisionrv1.FailureKind_FAILURE_KIND_STEP, Subject: "disks", Cause: s.Block.Why, Next: s.Block.Remedy, Since: timestamppb.New(p.now),
	}
}
