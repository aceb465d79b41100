package fsm

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/replay"
)

// handOver completes the replacement of a machine. It atomically moves a slot (a stable identity such as db-1), with its DNS name and
// PTR records, from its holder (the current machine) to its heir (the replacement). The old machine starts draining, unless it is
// already being removed.
func (a *applier) handOver(c *raftlogv1.HandOver) *errs.Error {
	slot := a.Slot(c.GetSlot())
	if slot == nil {
		return rules.NotFound("slot", c.GetSlot())
	}
	name := slot.GetMetadata().GetName()
	if c.GetHolder() == "" || c.GetHeir() == "" || slot.GetHolder() != c.GetHolder() || slot.GetHeir() != c.GetHeir() {
		return errs.New(errs.Conflict, "slot %s is not held by machine %s with machine %s as its replacement",
			name, clip(c.GetHolder(), maxName), clip(c.GetHeir(), maxName))
	}
	if decidedFor := c.GetPoolGeneration(); decidedFor != 0 && decidedFor != a.Pool(slot.GetPool()).GetMetadata().GetGeneration() {
		return errs.New(errs.Conflict, "%s is not handed over: its pool has changed since that was decided", name)
	}
	holder, err := a.editMachine(c.GetHolder())
	if err != nil {
		return err
	}
	replacement, err := a.editMachine(c.GetHeir())
	if err != nil {
		return err
	}
	if err := a.permitLeaving(holder); err != nil {
		return err
	}
	phase := replacement.GetStatus().GetPhase()
	switch {
	// The replacement has failed, or is draining, terminating or gone.
	case rules.Rank(phase) > rules.Rank(provisionrv1.Phase_PHASE_UNREACHABLE):
		return errs.New(errs.Conflict, "machine %s is %s: it cannot take over %s", c.GetHeir(), state.PhaseName(phase), name)
	case replacement.GetMetadata().GetDeleted() != nil:
		return errs.New(errs.Conflict, "machine %s is being deleted: it cannot take over %s", c.GetHeir(), name)
	case replacement.GetStatus().GetQuarantined() != "":
		return errs.New(errs.Conflict, "machine %s is quarantined: it cannot take over %s", c.GetHeir(), name)
	}
	if err := a.checkHandOver(holder, replacement, c.GetInTurn()); err != nil {
		return err
	}
	// A machine on standby keeps its services stopped. The replacement is about to start them, so the old machine must stop them.
	if replacement.GetStatus().GetStandby() != nil && holder.GetStatus().GetStandby() == nil {
		holder.Status.Standby = a.now
		a.Put(proto.CloneOf(holder))
	}
	if len(state.KeptDisks(replacement.GetSpec().GetHardware())) == 0 && !a.Replays(replay.DiskRecordsAreSparse) {
		slot = a.rememberDataLocation(slot, holder) // The old disks stay current if the replacement is lost before it is ready.
	}
	a.promoteReplacement(slot, replacement, clip(c.GetReason(), maxMessage))
	if draining := provisionrv1.Phase_PHASE_DRAINING; rules.Rank(holder.GetStatus().GetPhase()) < rules.Rank(draining) {
		s := holder.Status
		s.Phase, s.Reason = draining, clip(c.GetReason(), maxMessage)
		s.Since, s.Deadline = a.now, nil
		s.Failure, s.Repair, s.Restart = nil, nil, nil
		s.StillServes, s.LastResort, s.FailsGate = false, false, false
		a.Put(holder)
		a.phaseEvent(holder)
	}
	return nil
}

// promoteReplacement makes replacement the slot's current machine, and records which kept (persistent) disks have the slot's data.
func (a *applier) promoteReplacement(slot *provisionrv1.Slot, replacement *provisionrv1.Machine, why string) {
	name, id := slot.GetMetadata().GetName(), replacement.GetMetadata().GetName()
	slot = a.withDataLeft(slot, replacement)
	copied := !a.Replays(replay.PoolsCannotMove) && replace.Copies(&a.Snapshot, a.Machine(slot.GetHolder()).GetSpec(), replacement.GetSpec())
	hasKeptDisks := !a.Replays(replay.DiskContentsUnknown) && state.DisksOf(replacement) != nil && !state.SkipsCopy(a.Pool(slot.GetPool()))
	if copied || hasKeptDisks {
		// The replacement's disks have the slot's data from here on, even if the pool changes again before the replacement is ready.
		slot.DisksWith = replacement.GetSpec()
	}
	if holder := a.Machine(slot.GetHolder()); state.Served(holder) && !a.Replays(replay.DiskContentsUnknown) {
		a.recordDisks(holder) // The replacement may have no kept disks.
	}
	copies := a.verifiedCopies(a.Machine(slot.GetHolder()), replacement)
	a.assignSlot(slot, id, "")
	replacement.Status.Standby = nil
	a.recordDisks(replacement)
	a.recordCopies(name, copies)
	if replacement.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_CONVERGING {
		// Only the name remains to be proven; the planner sets the deadline for that.
		replacement.Status.Reason, replacement.Status.Deadline = "has taken over "+name, nil
	}
	a.Put(replacement)
	a.record(event.SlotHandedOver.New(replacement, fmt.Sprintf("%s is now machine %s instead of %s: %s", name, id, slot.GetHolder(), why)))
}

// recordNotice records or withdraws a provider's notice about a machine, such as the imminent reclaim of a spot instance. A notice
// comes from the provider's list of instances, or from the agent.
func (a *applier) recordNotice(c *raftlogv1.RecordNotice) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return errs.New(errs.Conflict, "machine %s is gone", c.GetId())
	}
	var notice *provisionrv1.Notice
	if n := c.GetNotice(); n != nil {
		notice = &provisionrv1.Notice{Kind: clip(n.GetKind(), maxName), At: n.GetAt(), Message: clip(n.GetMessage(), maxDetail)}
		notice.FromAgent = n.GetFromAgent()
		if !notice.GetAt().IsValid() {
			notice.At = nil
		}
	}
	before := m.GetStatus().GetNotice()
	if proto.Equal(before, notice) || before.GetFromAgent() {
		return nil // Never overwrite an agent's notice, because the provider's list may not show it.
	}
	m.Status.Notice = notice
	a.Put(m)
	if notice.GetFromAgent() && notice.GetKind() == before.GetKind() {
		return nil // The same notice from the provider's list has already caused an event.
	}
	slot := m.GetSpec().GetSlot()
	if notice == nil {
		a.record(event.NoticeWithdrawn.New(m, fmt.Sprintf("the provider no longer announces anything for %s", slot)))
		return nil
	}
	message := fmt.Sprintf("the provider announces %s for %s", notice.GetKind(), slot)
	if notice.GetAt() != nil {
		message += " at " + notice.GetAt().AsTime().Format("2006-01-02 15:04:05Z")
	}
	if notice.GetMessage() != "" {
		message += ": " + notice.GetMessage()
	}
	a.record(event.MachineNotice.New(m, message))
	return nil
}

// replaceMachine records or cancels a user's request to replace a machine.
func (a *applier) replaceMachine(c *raftlogv1.ReplaceMachine) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot := m.GetSpec().GetSlot()
	if m.GetMetadata().GetDeleted() != nil || rules.Rank(m.GetStatus().GetPhase()) > rules.Rank(provisionrv1.Phase_PHASE_FAILED) {
		return errs.New(errs.Conflict, "machine %s is already being removed", slot)
	}
	approvesRepair := c.GetReason() != "" && findings.AwaitsPerson(m)
	// Replace stores the reason for the request, and an empty reason cancels it. An equal reason changes nothing.
	if m.GetStatus().GetReplace() == c.GetReason() && m.GetStatus().GetAbandoned() == c.GetAbandon() && !approvesRepair {
		return nil
	}
	// Recovers means that the machine is starting at the old provider only to recover the slot's data.
	abandons := c.GetAbandon() || a.Replays(replay.DataStaysBehind)
	if c.GetReason() != "" && abandons && replace.Of(&a.Snapshot, m, time.Time{}).Recovers {
		if m.Status.Abandoned = c.GetAbandon(); c.GetAbandon() {
			a.Put(m)
		}
		return a.abandonData(m, clip(c.GetReason(), maxDetail))
	}
	m.Status.Replace, m.Status.Abandoned = clip(c.GetReason(), maxDetail), c.GetAbandon()
	a.Put(m)
	if m.Status.Replace == "" {
		a.record(event.ReplacementCancelled.New(m, slot+" stays"))
	} else {
		a.record(event.ReplacementAsked.New(m, fmt.Sprintf("%s will be replaced: %s", slot, m.GetStatus().GetReplace())))
	}
	// Without its agent, the machine can neither take a turn nor hand over.
	if approvesRepair {
		return a.deleteMachine(c.GetId())
	}
	return nil
}
