package fsm

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	raftlogv1 "github.com/provisionr/provisionr/proto/raftlog/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm/rules"
	"github.com/provisionr/provisionr/server/state"
	"github.com/provisionr/provisionr/server/state/lasting"
)

func (a *applier) applyVpn(wanted *provisionrv1.Vpn, uid string) *errs.Error {
	name := wanted.GetMetadata().GetName()
	present := a.Vpn(name)
	what, m, err := a.merge("vpn", wanted.GetMetadata(), present.GetMetadata(), uid, proto.Equal(wanted.GetSpec(), present.GetSpec()))
	if err != nil || what == unchanged {
		return err
	}
	prefix, err := state.VpnRange(wanted)
	if err != nil {
		return err
	}
	if err := rules.Routes("vpn "+name, prefix, wanted.GetSpec().GetRoutes()); err != nil {
		return err
	}
	if err := a.checkLast(func() *errs.Error { return rules.Overlap(&a.Snapshot, "vpn", name, prefix) }); err != nil {
		return err
	}
	if present == nil && atLimit(a.Vpns(), maxObjects) {
		return full("vpns", maxObjects)
	}
	if err := rules.KeepsVpnAddresses(&a.Snapshot, present, prefix); err != nil {
		return err
	}
	a.Put(&provisionrv1.Vpn{
		ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: wanted.GetSpec(), Held: a.heldSpec(present, wanted),
	})
	a.changed(what, "Vpn", name, "")
	a.admitWaiting(name)
	return nil
}

func (a *applier) freeVpnAddress(v *provisionrv1.Vpn) (string, *errs.Error) {
	room, err := a.VpnAllocator(v)
	if err != nil {
		return "", err
	}
	return room.Allocate()
}

func (a *applier) applyVpnPeer(wanted *provisionrv1.VpnPeer, uid string) *errs.Error {
	name, spec := wanted.GetMetadata().GetName(), wanted.GetSpec()
	present := a.VpnPeer(name)
	what, m, err := a.merge("vpn peer", wanted.GetMetadata(), present.GetMetadata(), uid, proto.Equal(spec, present.GetSpec()))
	if err != nil || what == unchanged {
		return err
	}
	vpn := a.Vpn(spec.GetVpn())
	if vpn == nil {
		return errs.New(errs.Invalid, "vpn peer %s names vpn %s, which does not exist", name, clip(spec.GetVpn(), maxName))
	}
	prefix, err := state.VpnRange(vpn)
	if err != nil {
		return err
	}
	if err := rules.Routes("vpn peer "+name, prefix, spec.GetRoutes()); err != nil {
		return err
	}
	if err := a.checkLast(func() *errs.Error { return rules.PeerIsUnique(&a.Snapshot, name, spec) }); err != nil {
		return err
	}
	if present == nil && atLimit(a.VpnPeers(), maxObjects) {
		return full("vpn peers", maxObjects)
	}
	address := present.GetAddress()
	if present.GetSpec().GetVpn() != spec.GetVpn() {
		if address, err = a.freeVpnAddress(vpn); err != nil {
			return err
		}
	}
	a.Put(&provisionrv1.VpnPeer{ApiVersion: wanted.GetApiVersion(), Kind: wanted.GetKind(), Metadata: m, Spec: spec, Address: address})
	a.changed(what, "VpnPeer", name, "")
	if a.VpnPeer(name).GetSpec().GetPublicKey() != present.GetSpec().GetPublicKey() {
		a.attributeToCaller(&raftlogv1.Attribution{Kind: lasting.VpnPeer, Name: name})
	}
	return nil
}

func (a *applier) deleteVpn(name string) *errs.Error {
	vpn := a.Vpn(name)
	if vpn == nil {
		return rules.NotFound("vpn", name)
	}
	uses := func(p *provisionrv1.Pool) bool {
		return p.GetSpec().GetVpn().GetName() == name || a.VpnOf(p, nil) == name
	}
	if pool := a.poolOf(uses); pool != "" {
		return inUse("vpn", name, "pool "+pool)
	}
	for p := range a.VpnPeersOf(name) {
		return inUse("vpn", name, "peer "+p.GetMetadata().GetName())
	}
	a.Delete(vpn)
	return nil
}

func (a *applier) deleteVpnPeer(name string) *errs.Error {
	peer := a.VpnPeer(name)
	if peer == nil {
		return rules.NotFound("vpn peer", name)
	}
	a.Delete(peer)
	a.admitWaiting(peer.GetSpec().GetVpn())
	return nil
}

// joinVpn assigns a machine an address in its pool's VPN once its key is known, and removes one from a former VPN. The caller stores m. If
// none is free, the report is still accepted; a later report, a larger range or a deleted peer assigns one.
func (a *applier) joinVpn(pool *provisionrv1.Pool, m *provisionrv1.Machine) {
	slot := m.GetSpec().GetSlot()
	switch joined, err := a.enterVpn(pool, m, nil); {
	case err != nil:
		a.event("VpnAddressMissing", fmt.Sprintf("%s gets no address: %s", slot, err.Message), true, "", m)
	case joined:
		a.event("VpnAddressAssigned", fmt.Sprintf("%s has the address %s in vpn %s", slot, m.Status.GetVpnAddress(), m.Status.GetVpn()), false, "", m)
	}
}

// enterVpn is joinVpn without events. room is the allocator of the VPN of the pool's newest generation, or nil.
func (a *applier) enterVpn(pool *provisionrv1.Pool, m *provisionrv1.Machine, room *state.VpnAllocator) (joined bool, err *errs.Error) {
	s, vpn := m.Status, a.Vpn(a.VpnOf(pool, m))
	if s.GetVpn() != "" && s.GetVpn() != vpn.GetMetadata().GetName() {
		s.Vpn, s.VpnAddress = "", ""
	}
	if vpn == nil || s.GetVpn() != "" || s.GetFacts().GetVpnPublicKey() == "" || s.GetPhase() == provisionrv1.Phase_PHASE_GONE {
		return false, nil
	}
	for p := range a.VpnPeersOf(vpn.GetMetadata().GetName()) {
		if p.GetSpec().GetPublicKey() == s.GetFacts().GetVpnPublicKey() {
			return false, errs.New(errs.Conflict, "vpn peer %s has its public key", p.GetMetadata().GetName())
		}
	}
	if room == nil || vpn.GetMetadata().GetName() != pool.GetSpec().GetVpn().GetName() {
		if room, err = a.VpnAllocator(vpn); err != nil {
			return false, err
		}
	}
	address, err := room.Allocate()
	if err != nil {
		return false, err
	}
	s.Vpn, s.VpnAddress = vpn.GetMetadata().GetName(), address
	return true, nil
}

// waitsForVpn reports whether a machine has a VPN key but no address.
func waitsForVpn(m *provisionrv1.Machine) bool {
	s := m.GetStatus()
	return s.GetVpn() == "" && s.GetFacts().GetVpnPublicKey() != "" && s.GetPhase() != provisionrv1.Phase_PHASE_GONE
}

// admitWaiting gives addresses to the machines that found none free.
func (a *applier) admitWaiting(vpn string) {
	for pool := range a.Pools() {
		if pool.GetSpec().GetVpn().GetName() == vpn {
			a.enterAll(pool, waitsForVpn)
		}
	}
}

// fitVpn moves the machines of a pool to the Vpn of their target generation. present is the pool before its change, if it has one.
func (a *applier) fitVpn(present, pool *provisionrv1.Pool) {
	switch {
	case a.FeatureLevel() >= state.LevelBrakes:
		a.enterAll(pool, func(m *provisionrv1.Machine) bool {
			in := m.GetStatus().GetVpn()
			return (in != "" || waitsForVpn(m)) && m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE && in != a.VpnOf(pool, m)
		})
	case present != nil && present.GetSpec().GetVpn().GetName() != pool.GetSpec().GetVpn().GetName():
		a.enterAll(pool, func(m *provisionrv1.Machine) bool { return m.GetStatus().GetPhase() != provisionrv1.Phase_PHASE_GONE })
	}
}

// enterAll adds machines of a pool to its Vpn. It records a single event, since there may be thousands.
func (a *applier) enterAll(pool *provisionrv1.Pool, which func(*provisionrv1.Machine) bool) {
	name, vpn := pool.GetMetadata().GetName(), a.Vpn(pool.GetSpec().GetVpn().GetName())
	var room *state.VpnAllocator
	if vpn != nil {
		room, _ = a.VpnAllocator(vpn) // enterVpn reports the error for each machine.
	}
	given, missing, why := 0, 0, ""
	for row := range a.MachinesOf(name) {
		if !which(row) {
			continue
		}
		m, err := a.machine(row.GetMetadata().GetName())
		if err != nil {
			continue
		}
		joined, err := a.enterVpn(pool, m, room)
		switch {
		case err != nil:
			missing++
			why = err.Message
		case joined:
			given++
		}
		if m.GetStatus().GetVpn() != row.GetStatus().GetVpn() {
			a.Put(m)
		}
	}
	if given > 0 {
		a.event("VpnAddressAssigned", fmt.Sprintf("%d machines of pool %s were given addresses in vpn %s", given, name, vpn.GetMetadata().GetName()), false, name, nil)
	}
	if missing > 0 {
		a.event("VpnAddressMissing", fmt.Sprintf("%d machines of pool %s get no address: %s", missing, name, why), true, name, nil)
	}
}
