package desired

import (
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// copy returns a machine's part in copying its slot's kept disks, or nil.
func (v *view) copy(m *provisionrv1.Machine) *agentv1.Copy {
	id, slot := m.GetMetadata().GetName(), v.s.Slot(m.GetSpec().GetSlot())
	if slot.GetHeir() == "" || id != slot.GetHolder() && id != slot.GetHeir() {
		return nil
	}
	holder, replacement := v.s.Machine(slot.GetHolder()), v.s.Machine(slot.GetHeir())
	r := replace.By(v.s, replacement)
	if !r.Copies {
		return nil
	}
	c, peer := &agentv1.Copy{Final: state.FinalPass(holder), Paths: r.CopiedPaths()}, replacement
	if id == slot.GetHeir() {
		c.Receives, c.From, peer = true, holder.GetStatus().GetAddress(), holder
	}
	if peer.GetStatus().GetQuarantined() == "" {
		c.PeerKey = peer.GetStatus().GetKeyFingerprint()
	}
	return c
}

// copiers notes the holder and the replacement of a slot, which may be nil: the part of each in a copy depends on the other.
func (d *comparison) copiers(slot *provisionrv1.Slot) {
	if slot.GetHeir() != "" {
		d.Machines[slot.GetHolder()], d.Machines[slot.GetHeir()] = true, true
	}
}
