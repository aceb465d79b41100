package fsm

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/status/findings"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
)

// maxConsole bounds the console output in evidence, in bytes. Its end is kept.
const maxConsole = 16384

func (a *applier) setPhase(c *raftlogv1.SetPhase) *errs.Error {
	m, err := a.machineStatus(c.GetId())
	if err != nil {
		return err
	}
	before := m.GetStatus().GetPhase()
	if !slices.Contains(c.GetFrom(), before) {
		return errs.New(errs.Conflict, "machine %s is %s: the change to %s was planned for another phase",
			c.GetId(), state.PhaseName(before), state.PhaseName(c.GetTo()))
	}
	if !rules.MayMove(before, c.GetTo(), m.GetStatus().GetAttempt()) {
		return errs.New(errs.Conflict, "machine %s cannot go from %s to %s", c.GetId(), state.PhaseName(before), state.PhaseName(c.GetTo()))
	}
	if leaves := rules.Rank(c.GetTo()) > rules.Rank(provisionrv1.Phase_PHASE_UNREACHABLE); leaves && !findings.Leaves(m) {
		if err := a.permitLeaving(m); err != nil {
			return err
		}
		a.endHold(m)
	}
	if c.GetInTurn() {
		if err := a.checkBudget(m); err != nil {
			return err
		}
	}
	s := m.Status
	if before != c.GetTo() {
		s.Since, s.Restart = a.now, nil
	}
	resetTimeToStart(s, c)
	s.Phase, s.Reason, s.Deadline = c.GetTo(), clip(c.GetReason(), maxMessage), c.GetDeadline()
	a.setFailures(m, c)
	if c.GetStandBy() && s.Standby == nil {
		s.Standby = a.now
	}
	if public, err := netip.ParseAddr(c.GetPublicAddress()); err == nil {
		s.PublicAddress = public.String()
	}
	if id := c.GetProviderId(); id != "" {
		s.ProviderId = clip(id, maxDetail)
	}
	if e := c.GetEvidence(); e != nil {
		e = proto.CloneOf(e)
		if over := len(e.GetConsole()) - maxConsole; over > 0 {
			e.Console = rules.ValidText(e.GetConsole()[over:])
		}
		s.Evidence = e
	}
	if c.GetProvenGeneration() != 0 {
		s.ProvenGeneration, s.ProvenAt = c.GetProvenGeneration(), a.now
		a.markServed(m)
	}
	if c.GetAbsentSince() != nil {
		s.AbsentSince = c.GetAbsentSince()
	}
	if c.GetTo() != provisionrv1.Phase_PHASE_GONE {
		if err := a.setAddresses(m, c.GetAddress(), c.GetAddress6()); err != nil {
			return err
		}
	}
	if to := c.GetFallBackTo(); to != "" {
		a.setFallback(m.GetSpec().GetSlot(), to)
	}
	a.endReboot(m)
	if c.GetTo() == provisionrv1.Phase_PHASE_GONE {
		a.putGone(m)
	} else {
		a.Put(m)
	}
	if ready := provisionrv1.Phase_PHASE_READY; before != c.GetTo() {
		a.names = a.names || before == ready || c.GetTo() == ready
		a.phaseEvent(m)
		if c.GetTo() == provisionrv1.Phase_PHASE_TERMINATING {
			a.recordDeletion(m.GetSpec().GetPool(), m.GetSpec().GetSlot(), s.GetDeletedBy(), s.GetReason())
		}
	}
	return nil
}

// recordProven records a proven generation on those of the named machines that are ready and in the pool. They keep their diagnosis.
func (a *applier) recordProven(c *raftlogv1.RecordProven) *errs.Error {
	if c.GetGeneration() == 0 || len(c.GetMachines()) > state.MaxProvenTogether {
		return errs.New(errs.Invalid, "a record of proofs needs a generation and at most %d machines", state.MaxProvenTogether)
	}
	if c.GetResizedFrom() != 0 {
		return a.carryProofs(c)
	}
	ready := []provisionrv1.Phase{provisionrv1.Phase_PHASE_READY}
	for _, id := range c.GetMachines() {
		m := a.Machine(id)
		s := m.GetStatus()
		if s.GetPhase() != ready[0] || m.GetSpec().GetPool() != c.GetPool() {
			continue
		}
		if err := a.setPhase(&raftlogv1.SetPhase{
			Id: id, From: ready, To: ready[0], Reason: c.GetReason(), ProvenGeneration: c.GetGeneration(),
			Failure: s.GetFailure(), Warnings: s.GetWarnings(), StillServes: s.GetStillServes(),
		}); err != nil {
			return err
		}
	}
	return nil
}

// markServed records that the machine's slot has served. From now on it counts as unavailable without a ready machine.
func (a *applier) markServed(m *provisionrv1.Machine) {
	slot := a.Slot(m.GetSpec().GetSlot())
	if slot.GetHolder() != m.GetMetadata().GetName() {
		return
	}
	if a.DiskHome(m.GetSpec().GetSlot()) != nil && a.FeatureLevel() >= state.LevelMounts {
		a.recordDisks(m)
	}
	if slot.GetServed() && slot.GetDisksWith() == nil {
		return
	}
	slot = proto.CloneOf(slot)
	slot.Served, slot.DisksWith, slot.Metadata.Version = true, nil, a.version
	a.Put(slot)
}

// putGone stores a machine that is gone, and frees its resources.
func (a *applier) putGone(m *provisionrv1.Machine) {
	s := m.Status
	s.Deadline, s.Failure, s.Warnings, s.Restart, s.StillServes = nil, nil, nil, nil, false
	s.Vpn, s.VpnAddress, s.Reboot, s.Turn, s.Replace = "", "", nil, nil, ""
	a.endHold(m)
	if m.GetMetadata().GetDeleted() == nil {
		m.Metadata.Deleted = a.now
	}
	a.Put(m)
	a.release(m)
}

// loseMachines marks a provider's machines as gone without its confirmation. Machines that were never launched keep waiting.
func (a *applier) loseMachines(provider string) *errs.Error {
	if a.Provider(provider) == nil {
		return rules.NotFound("provider", provider)
	}
	lost := 0
	for present := range a.Machines() {
		if present.GetSpec().GetProvider() != provider {
			continue
		}
		a.forgetDataPlace(present)
		if present.GetStatus().GetAttempt() == 0 || present.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE {
			continue
		}
		m, err := a.machine(present.GetMetadata().GetName())
		if err != nil {
			return err
		}
		s := m.Status
		s.Phase, s.Reason, s.Since, s.Lost = provisionrv1.Phase_PHASE_GONE, "declared lost with provider "+provider, a.now, true
		a.putGone(m)
		a.names = true
		a.phaseEvent(m)
		lost++
	}
	for home := range a.DiskHomes() {
		a.releaseDisks(home.GetSlot(), provider)
	}
	if present := a.Provider(provider); present.GetStatus() != nil {
		a.setAccount(present, nil)
	}
	a.event("ProviderLost", fmt.Sprintf("%d machines of provider %s were declared lost", lost, provider), true, "", nil)
	return nil
}

func (a *applier) phaseEvent(m *provisionrv1.Machine) {
	phase := m.GetStatus().GetPhase()
	name := state.PhaseName(phase)
	warning := phase == provisionrv1.Phase_PHASE_FAILED || phase == provisionrv1.Phase_PHASE_DEGRADED || phase == provisionrv1.Phase_PHASE_UNREACHABLE
	message := fmt.Sprintf("%s is %s", m.GetSpec().GetSlot(), name)
	if reason := m.GetStatus().GetReason(); reason != "" {
		message += ": " + reason
	}
	if warning && a.InMaintenance(m) {
		// No trigger must mend it. The leader reports it if it stays down afterwards.
		a.failureEvent("DownForMaintenance", message, false, m, m.GetStatus().GetFailure())
		return
	}
	a.failureEvent("Machine"+strings.ToUpper(name[:1])+name[1:], message, warning, m, m.GetStatus().GetFailure())
}
