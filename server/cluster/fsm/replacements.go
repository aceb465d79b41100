package fsm

import (
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// handOver moves a slot's name and PTR records from its holder to the replacement atomically. The former starts draining, unless it is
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
	holder, err := a.machine(c.GetHolder())
	if err != nil {
		return err
	}
	replacement, err := a.machine(c.GetHeir())
	if err != nil {
		return err
	}
	if err := a.permitLeaving(holder); err != nil {
		return err
	}
	phase := replacement.GetStatus().GetPhase()
	switch {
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
	if replacement.GetStatus().GetStandby() != nil && holder.GetStatus().GetStandby() == nil {
		holder.Status.Standby = a.now
		a.Put(proto.CloneOf(holder))
	}
	if len(state.KeptDisks(replacement.GetSpec().GetHardware())) == 0 && a.FeatureLevel() >= state.LevelLosses {
		slot = a.keepDataPlace(slot, holder) // The data still counts if the replacement goes before it is ready.
	}
	a.promoteReplacement(slot, replacement, clip(c.GetReason(), maxMessage))
	if draining := provisionrv1.Phase_PHASE_DRAINING; rules.Rank(holder.GetStatus().GetPhase()) < rules.Rank(draining) {
		s := holder.Status
		s.Phase, s.Reason, s.Since, s.Deadline = draining, clip(c.GetReason(), maxMessage), a.now, nil
		s.Failure, s.Restart, s.StillServes = nil, nil, false
		a.Put(holder)
		a.phaseEvent(holder)
	}
	return nil
}

// promoteReplacement gives a slot to its holder's replacement.
func (a *applier) promoteReplacement(slot *provisionrv1.Slot, replacement *provisionrv1.Machine, why string) {
	name, id := slot.GetMetadata().GetName(), replacement.GetMetadata().GetName()
	copied := a.FeatureLevel() >= state.LevelMoves && replace.Copies(&a.Snapshot, a.Machine(slot.GetHolder()).GetSpec(), replacement.GetSpec())
	keeps := a.FeatureLevel() >= state.LevelMounts && state.DisksOf(replacement) != nil && !state.SkipsCopy(a.Pool(slot.GetPool()))
	if copied || keeps {
		// The data is there from now on, also if the pool changes its mind before the replacement is ready.
		slot = proto.CloneOf(slot)
		slot.DisksWith = replacement.GetSpec()
	}
	if holder := a.Machine(slot.GetHolder()); state.Served(holder) && a.FeatureLevel() >= state.LevelMounts {
		a.recordDisks(holder) // The replacement may keep none.
	}
	copies := a.verifiedCopies(a.Machine(slot.GetHolder()), replacement)
	a.assignSlot(slot, id, "")
	replacement.Status.Standby = nil
	a.recordDisks(replacement)
	a.recordCopies(name, copies)
	if replacement.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_CONVERGING {
		// Only the name remains to be proven; the next plan sets the deadline for that.
		replacement.Status.Reason, replacement.Status.Deadline = "has taken over "+name, nil
	}
	a.Put(replacement)
	a.event("SlotHandedOver", fmt.Sprintf("%s is now machine %s instead of %s: %s", name, id, slot.GetHolder(), why), false, "", replacement)
}

// recordNotice records or withdraws what a provider has announced.
func (a *applier) recordNotice(c *raftlogv1.RecordNotice) *errs.Error {
	m, err := a.machine(c.GetId())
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
		return nil // A provider's list may never show what the agent was told.
	}
	m.Status.Notice = notice
	a.Put(m)
	if notice.GetFromAgent() && notice.GetKind() == before.GetKind() {
		return nil // The list was first.
	}
	slot := m.GetSpec().GetSlot()
	if notice == nil {
		a.event("NoticeWithdrawn", fmt.Sprintf("the provider no longer announces anything for %s", slot), false, "", m)
		return nil
	}
	message := fmt.Sprintf("the provider announces %s for %s", notice.GetKind(), slot)
	if notice.GetAt() != nil {
		message += " at " + notice.GetAt().AsTime().Format("2006-01-02 15:04:05Z")
	}
	if notice.GetMessage() != "" {
		message += ": " + notice.GetMessage()
	}
	a.event("MachineNotice", message, true, "", m)
	return nil
}

// replaceMachine records or cancels a user's request to replace a machine.
func (a *applier) replaceMachine(c *raftlogv1.ReplaceMachine) *errs.Error {
	m, err := a.machine(c.GetId())
	if err != nil {
		return err
	}
	slot := m.GetSpec().GetSlot()
	if m.GetMetadata().GetDeleted() != nil || rules.Rank(m.GetStatus().GetPhase()) > rules.Rank(provisionrv1.Phase_PHASE_FAILED) {
		return errs.New(errs.Conflict, "machine %s is already being removed", slot)
	}
	if m.GetStatus().GetReplace() == c.GetReason() {
		return nil
	}
	if c.GetReason() != "" && replace.Of(&a.Snapshot, m, time.Time{}).Recovers {
		return a.abandonData(m, clip(c.GetReason(), maxDetail))
	}
	m.Status.Replace = clip(c.GetReason(), maxDetail)
	a.Put(m)
	if m.Status.Replace == "" {
		a.event("ReplacementCancelled", slot+" stays", false, "", m)
	} else {
		a.event("ReplacementAsked", fmt.Sprintf("%s will be replaced: %s", slot, m.GetStatus().GetReplace()), false, "", m)
	}
	return nil
}
