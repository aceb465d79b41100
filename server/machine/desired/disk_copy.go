package desired

import (
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/replace"
)

// diskCopy returns m's part in copying a slot's data to a replacement machine: kept disks at another provider, and backed-up paths outside
// them. The slot's current machine, called its holder, sends the data, and the replacement, called its heir, receives it. Each side
// gets the fingerprint of the other's key to authenticate it, unless the other is quarantined because its key may be compromised.
//
// The result is nil if m is neither of the two, or if the replacement needs no copy.
func (v *view) diskCopy(m *provisionrv1.Machine) *agentv1.Copy {
	id, slot := m.GetMetadata().GetName(), v.s.Slot(m.GetSpec().GetSlot())
	takesPart := id == slot.GetHolder() || id == slot.GetHeir()
	if slot.GetHeir() == "" || !takesPart {
		return nil
	}
	holder, replacement := v.s.Machine(slot.GetHolder()), v.s.Machine(slot.GetHeir())
	r := replace.By(v.s, replacement)
	if !r.Pulls() {
		return nil
	}
	c, peer := &agentv1.Copy{Final: state.FinalPass(holder), Paths: r.CopiedPaths()}, replacement
	if r.Carrier == replace.ByCopy {
		c.PlainPaths = r.Plain
	}
	if id == slot.GetHeir() {
		c.Receives, c.From, peer = true, holder.GetStatus().GetAddress(), holder
	}
	if peer.GetStatus().GetQuarantined() == "" {
		c.PeerKey = peer.GetStatus().GetKeyFingerprint()
	}
	return c
}

// markCopyPeers marks both the holder and the replacement of a slot as changed, because the copy instructions of each depend on the
// other. slot may be nil.
func (d *comparison) markCopyPeers(slot *provisionrv1.Slot) {
	if slot.GetHeir() != "" {
		d.Machines[slot.GetHolder()], d.Machines[slot.GetHeir()] = true, true
	}
}
