package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/provider"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
	"github.com/provisionr/provisionr/server/state/replay"
)

// createMachine records a new machine, assigns it to its slot (a stable identity in the pool, such as web-1), and allocates its
// address. The machine becomes the holder (the current machine) of a free slot or, if c.Heir is set, the heir (the pending replacement)
// of an occupied slot.
func (a *applier) createMachine(c *raftlogv1.CreateMachine) *errs.Error {
	if err := rules.Name("machine", c.GetId()); err != nil {
		return err
	}
	if a.Machine(c.GetId()) != nil {
		return errs.New(errs.Exists, "machine %s exists already", c.GetId())
	}
	pool := a.Pool(c.GetPool())
	switch {
	case pool == nil:
		return rules.NotFound("pool", c.GetPool())
	case pool.GetMetadata().GetDeleted() != nil:
		return errs.New(errs.Conflict, "pool %s is being deleted", c.GetPool())
	case !a.mayCreateAtGeneration(pool, c):
		return errs.New(errs.Conflict, "pool %s is at generation %d, the machine was planned for %d",
			c.GetPool(), pool.GetMetadata().GetGeneration(), c.GetPoolGeneration())
	case !state.IsMember(pool, c.GetIndex()):
		return errs.New(errs.Conflict, "pool %s has %d slots, not a slot %d", c.GetPool(), state.Members(pool), c.GetIndex())
	case a.MachineCount() >= state.MaxMachines:
		return a.Full()
	}
	slot := a.Slot(state.SlotNamed(c.GetPool(), c.GetIndex()))
	if slot == nil {
		return errs.New(errs.Internal, "pool %s has no slot %d", c.GetPool(), c.GetIndex())
	}
	switch name := slot.GetMetadata().GetName(); {
	case !c.GetHeir() && slot.GetHolder() != "":
		return errs.New(errs.Conflict, "slot %s is held by machine %s", name, slot.GetHolder())
	case !c.GetHeir() && a.UnknownInSlot(name):
		return errs.New(errs.Conflict, "an instance that the restored snapshot lacks still runs as %s", name)
	case c.GetHeir() && slot.GetHolder() == "":
		return errs.New(errs.Conflict, "slot %s is free: it needs no replacement", name)
	case slot.GetHeir() != "":
		return errs.New(errs.Conflict, "slot %s has a replacement already, machine %s", name, slot.GetHeir())
	}
	// Release is set if the machine gets a generation that has not been released to the whole pool yet.
	release := uint64(0)
	if c.GetPoolGeneration() > state.Wanted(pool, nil) {
		release = c.GetPoolGeneration()
	}
	pool = a.PoolAt(pool, c.GetPoolGeneration())
	next := replace.Decide(&a.Snapshot, replace.Slot{Pool: pool, Index: c.GetIndex()})
	// To is the machine that the pool asks for. If the slot's data must first be recovered where it is, Via is the machine for that.
	spec := next.To
	if next.Via != nil && !c.GetHeir() {
		spec = next.Via
	}
	network := a.Network(spec.GetNetwork())
	m := &provisionrv1.Machine{
		Metadata: &provisionrv1.Metadata{
			Name: c.GetId(), Uid: c.GetId(), Generation: 1, Version: a.version, Created: a.now, Labels: pool.GetMetadata().GetLabels(),
		},
		Spec:   spec,
		Status: &provisionrv1.MachineStatus{Phase: provisionrv1.Phase_PHASE_PENDING, Reason: "recorded", Since: a.now, Release: release},
	}
	// A machine that is created after a restore cannot be newer than the restored state, so mark it as already compared.
	if restore := a.RestoreID(); restore != 0 {
		m.Status.Comparison = &provisionrv1.Comparison{Restore: restore}
	}
	if network.GetSpec().GetManaged() {
		address, err := a.assignAddress(network, c.GetId())
		if err != nil {
			return err
		}
		m.Status.Address = address
	}
	message := fmt.Sprintf("%s is machine %s", m.GetSpec().GetSlot(), c.GetId())
	if c.GetHeir() {
		both := replace.Slot{Pool: pool, Index: c.GetIndex(), Old: a.Machine(slot.GetHolder()), New: m}
		// With StopThenRename, the replacement keeps its services stopped (Standby) until the old machine has stopped its own.
		if !a.Replays(replay.PoolsCannotMove) && replace.Decide(&a.Snapshot, both).Order == replace.StopThenRename {
			m.Status.Standby = a.now
		}
		a.assignSlot(slot, slot.GetHolder(), c.GetId())
		message = fmt.Sprintf("machine %s will take over %s from %s", c.GetId(), m.GetSpec().GetSlot(), slot.GetHolder())
	} else {
		a.assignSlot(slot, c.GetId(), "")
	}
	a.setFallback(m.GetSpec().GetSlot(), "")
	a.Put(m)
	a.record(event.MachineCreated.New(m, message))
	return nil
}

// mayCreateAtGeneration reports whether the generation for which a machine was planned still holds: it is the newest, or the last one that
// was released to the whole pool. The replacement of a machine that the provider will take away cannot wait for a rollout to reach its
// slot, so it may also have that machine's generation, which can lie between the two.
func (a *applier) mayCreateAtGeneration(pool *provisionrv1.Pool, c *raftlogv1.CreateMachine) bool {
	planned := c.GetPoolGeneration()
	if planned == pool.GetMetadata().GetGeneration() || planned == state.Wanted(pool, nil) {
		return true
	}
	holder := a.Machine(a.Slot(state.SlotNamed(c.GetPool(), c.GetIndex())).GetHolder())
	cannotWait := c.GetHeir() && provider.TakesAway(holder.GetStatus().GetNotice())
	return cannotWait && planned == state.Wanted(pool, holder) && !a.Replays(replay.NoticesWaitForRollouts)
}

func (a *applier) assignSlot(slot *provisionrv1.Slot, holder, replacement string) {
	s := proto.CloneOf(slot)
	s.Holder, s.Heir, s.Metadata.Version = holder, replacement, a.version
	a.Put(s)
	a.dnsChanged = true
}

// editMachine returns a mutable copy of the machine.
func (a *applier) editMachine(id string) (*provisionrv1.Machine, *errs.Error) {
	m := a.Machine(id)
	if m == nil {
		return nil, rules.NotFound("machine", id)
	}
	m = proto.CloneOf(m)
	m.Metadata.Version = a.version
	if m.Status == nil {
		m.Status = &provisionrv1.MachineStatus{}
	}
	return m, nil
}

// editMachineStatus is a cheaper [applier.editMachine] for the frequent commands that only assign fields of the status. See
// [state.EditableStatus].
func (a *applier) editMachineStatus(id string) (*provisionrv1.Machine, *errs.Error) {
	m := a.Machine(id)
	if m == nil {
		return nil, rules.NotFound("machine", id)
	}
	m = state.EditableStatus(m)
	m.Metadata.Version = a.version
	return m, nil
}

// beginLaunch commits the launch request before the provider is called. It is idempotent.
func (a *applier) beginLaunch(c *raftlogv1.BeginLaunch) *errs.Error {
	launch := c.GetLaunch()
	m, err := a.editMachine(launch.GetMachineId())
	if err != nil {
		return err
	}
	phase := m.GetStatus().GetPhase()
	if proto.Equal(m.GetStatus().GetLaunch(), launch) && phase == provisionrv1.Phase_PHASE_LAUNCHING {
		return nil
	}
	switch {
	case m.GetMetadata().GetDeleted() != nil:
		return errs.New(errs.Conflict, "machine %s is being deleted", launch.GetMachineId())
	case phase != provisionrv1.Phase_PHASE_PENDING && phase != provisionrv1.Phase_PHASE_LAUNCHING:
		return errs.New(errs.Conflict, "machine %s is %s: it cannot be launched", launch.GetMachineId(), state.PhaseName(phase))
	case launch.GetAttempt() != m.GetStatus().GetAttempt()+1:
		return errs.New(errs.Conflict, "machine %s had %d launch attempts, this is number %d",
			launch.GetMachineId(), m.GetStatus().GetAttempt(), launch.GetAttempt())
	}
	if len(launch.GetKeptDisks()) > 0 {
		if err := a.claimDisks(m, launch.GetDiskSet()); err != nil {
			return err
		}
	}
	s := m.Status
	s.Phase, s.Reason = provisionrv1.Phase_PHASE_LAUNCHING, "asked of the provider"
	s.Since, s.Deadline = a.now, c.GetDeadline()
	s.Failure = nil
	s.Attempt, s.Launch, s.LaunchedAt = launch.GetAttempt(), launch, a.now
	// Each attempt has its own join token, so forget the agent of the previous attempt.
	s.KeyFingerprint, s.CertificateSerial = "", ""
	s.SessionSeen = false
	s.BootStage = ""
	a.Put(m)
	a.record(event.MachineLaunching.New(m, fmt.Sprintf("%s is being launched, attempt %d", m.GetSpec().GetSlot(), s.GetAttempt())))
	return nil
}

func (a *applier) deleteMachine(name string) *errs.Error {
	present := a.MachineNamed(name)
	if present == nil {
		return rules.NotFound("machine", name)
	}
	if present.GetMetadata().GetDeleted() != nil {
		return nil
	}
	m, err := a.editMachine(present.GetMetadata().GetName())
	if err != nil {
		return err
	}
	m.Metadata.Deleted = a.now
	a.Put(m)
	a.record(event.MachineDeleting.New(m, fmt.Sprintf("%s is being deleted", m.GetSpec().GetSlot())))
	return nil
}

// releaseResources frees the addresses, token, slot and proofs of a machine that is gone. If it has a pending replacement, the
// replacement takes over the slot.
func (a *applier) releaseResources(m *provisionrv1.Machine) {
	id := m.GetMetadata().GetName()
	a.releaseAddresses(id)
	if t := a.JoinToken(id); state.IsMachineToken(t) {
		a.Delete(t)
	}
	pool := a.Pool(m.GetSpec().GetPool())
	if slot := a.Slot(m.GetSpec().GetSlot()); slot != nil {
		switch id {
		case slot.GetHolder():
			slot = a.rememberDataLocation(slot, m)
			if replacement, err := a.editMachine(slot.GetHeir()); err == nil {
				a.promoteReplacement(slot, replacement, "it is gone")
			} else {
				a.assignSlot(a.withDataLeft(slot, nil), "", "")
			}
		case slot.GetHeir():
			a.assignSlot(slot, slot.GetHolder(), "")
		}
		slot = a.Slot(m.GetSpec().GetSlot())
		// The pool has shrunk, and the last machine of this surplus slot is gone.
		if pool != nil && slot.GetHolder() == "" && !state.IsMember(pool, slot.GetIndex()) {
			a.dropSlot(pool, slot)
		}
	}
	a.DeleteProofs(id)
	if pool != nil {
		a.removeIfEmpty(pool)
	}
}

func (a *applier) forgetMachine(id string) *errs.Error {
	m := a.Machine(id)
	if m == nil {
		return nil
	}
	if phase := m.GetStatus().GetPhase(); phase != provisionrv1.Phase_PHASE_GONE {
		return errs.New(errs.Conflict, "machine %s is %s: only machines that are gone are forgotten", id, state.PhaseName(phase))
	}
	a.Delete(m)
	return nil
}

func (a *applier) bootStage(c *raftlogv1.BootStage) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	stage := clip(c.GetStage(), 64)
	if m.GetStatus().GetPhase() == provisionrv1.Phase_PHASE_GONE || m.GetStatus().GetBootStage() == stage {
		return nil
	}
	m.Status.BootStage = stage
	a.Put(m)
	return nil
}

// setFallback records the provider at which a slot's next machine should be launched, after another had no capacity. "" clears it.
func (a *applier) setFallback(name, provider string) {
	slot := a.Slot(name)
	if slot == nil || slot.GetFallback() == provider {
		return
	}
	slot = proto.CloneOf(slot)
	slot.Fallback, slot.Metadata.Version = clip(provider, maxName), a.version
	a.Put(slot)
}
