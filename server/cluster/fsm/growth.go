package fsm

import (
	"fmt"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/event"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/state"
)

// recordGrowth records that a kept disk (a disk that outlives its machine) was enlarged. A delayed command never lowers the recorded
// size.
func (a *applier) recordGrowth(c *raftlogv1.RecordGrowth) *errs.Error {
	m, err := a.editMachine(c.GetId())
	if err != nil {
		return err
	}
	slot, hardware, number := m.GetSpec().GetSlot(), m.GetSpec().GetHardware(), c.GetDisk()
	if !slices.Contains(state.KeptDisks(hardware), number) {
		return errs.New(errs.Invalid, "machine %s has no kept disk %d", slot, number)
	}
	before := state.DiskGib(m, number)
	if c.GetSizeGib() <= before {
		return nil
	}
	if m.Status.GrownDisks == nil {
		m.Status.GrownDisks = make([]uint32, len(hardware.GetDisks()))
	}
	m.Status.GrownDisks[number-1] = c.GetSizeGib()
	a.Put(m)
	a.record(event.DiskGrown.New(m, fmt.Sprintf("disk %d of %s has grown from %d to %d GiB", number, slot, before, c.GetSizeGib())))
	return nil
}
