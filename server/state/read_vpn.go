package state

import (
	"cmp"
	"iter"
	"net/netip"
	"slices"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/port"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state/replay"
)

// Vpn returns the WireGuard network, or nil.
func (s *Snapshot) Vpn(name string) *provisionrv1.Vpn {
	return get[*provisionrv1.Vpn](s, TableVpns, key(name))
}

// VpnInForce returns a VPN with the spec that its machines currently use, or nil. While any pool in the VPN is paused, changes are
// deferred for all pools, because both ends of a tunnel must agree; Vpn.Held then has the old spec. The changes that new machines need
// in order to be reachable are not deferred: the range, added networks and a higher mesh limit.
func (s *Snapshot) VpnInForce(name string) *provisionrv1.Vpn {
	vpn := s.Vpn(name)
	if vpn.GetHeld() == nil {
		return vpn
	}
	spec, wanted := ShallowCopy(vpn.GetHeld()), vpn.GetSpec()
	spec.Cidr = wanted.GetCidr()
	for _, network := range wanted.GetNetworks() {
		if !slices.Contains(spec.Networks, network) {
			spec.Networks = append(slices.Clip(spec.Networks), network)
		}
	}
	if cmp.Or(wanted.GetMeshLimit(), DefaultVpnMeshLimit) > cmp.Or(spec.MeshLimit, DefaultVpnMeshLimit) {
		spec.MeshLimit = wanted.GetMeshLimit()
	}
	return &provisionrv1.Vpn{Metadata: vpn.GetMetadata(), Spec: spec}
}

// Vpns yields all WireGuard networks by name.
func (s *Snapshot) Vpns() iter.Seq[*provisionrv1.Vpn] {
	return scan[*provisionrv1.Vpn](s, TableVpns, idIndex, nil)
}

// VpnPeer returns the peer, or nil.
func (s *Snapshot) VpnPeer(name string) *provisionrv1.VpnPeer {
	return get[*provisionrv1.VpnPeer](s, TableVpnPeers, key(name))
}

// VpnPeers yields the peers of all WireGuard networks by name.
func (s *Snapshot) VpnPeers() iter.Seq[*provisionrv1.VpnPeer] {
	return scan[*provisionrv1.VpnPeer](s, TableVpnPeers, idIndex, nil)
}

// VpnPeersOf yields the peers of a Vpn by address.
func (s *Snapshot) VpnPeersOf(vpn string) iter.Seq[*provisionrv1.VpnPeer] {
	return scan[*provisionrv1.VpnPeer](s, TableVpnPeers, "vpn", key(vpn))
}

// VpnMachines yields the machines that have an address of a Vpn, by address.
func (s *Snapshot) VpnMachines(vpn string) iter.Seq[*provisionrv1.Machine] {
	return scan[*provisionrv1.Machine](s, TableMachines, "vpn", key(vpn))
}

// MachinesWithVpnKey yields the machines that reported a WireGuard key, including gone ones.
func (s *Snapshot) MachinesWithVpnKey(publicKey string) iter.Seq[*provisionrv1.Machine] {
	return scan[*provisionrv1.Machine](s, TableMachines, "vpn_key", key(publicKey))
}

// Defaults for fields that a Vpn's specification omits.
const (
	DefaultVpnPort      = port.WireGuard
	DefaultVpnMeshLimit = 64
	DefaultVpnMTU       = 1420
)

// VpnOf returns the name of the VPN that a machine belongs in, according to its target generation. If m is nil, it returns the VPN for
// a new machine.
func (s *Snapshot) VpnOf(p *provisionrv1.Pool, m *provisionrv1.Machine) string {
	if !s.Replays(replay.ChangesBypassRollouts) {
		p = s.PoolAt(p, Wanted(p, m))
	}
	return p.GetSpec().GetVpn().GetName()
}

// VpnRange returns a VPN's range, which must have at least two usable addresses.
func VpnRange(v *provisionrv1.Vpn) (netip.Prefix, *errs.Error) {
	name, cidr := v.GetMetadata().GetName(), v.GetSpec().GetCidr()
	prefix, err := netip.ParsePrefix(cidr)
	if err != nil || prefix.Addr().Is4In6() {
		return netip.Prefix{}, errs.New(errs.Invalid, "vpn %s: %q is not a range", name, text.Head(cidr, 63)).WithHint("give a range as 10.90.0.0/16")
	}
	if prefix != prefix.Masked() {
		return netip.Prefix{}, errs.New(errs.Invalid, "vpn %s: %s is not the first address of its range", name, prefix).WithHint("write %s", prefix.Masked())
	}
	if prefix.Addr().BitLen()-prefix.Bits() < 2 {
		return netip.Prefix{}, errs.New(errs.Invalid, "vpn %s: %s has no room for machines", name, prefix).WithHint("give a larger range, as 10.90.0.0/16")
	}
	return prefix, nil
}

// VpnAddresses returns the addresses of machines and peers.
func (s *Snapshot) VpnAddresses(vpn string) []netip.Addr {
	var used []netip.Addr
	add := func(address string) {
		if addr, err := netip.ParseAddr(address); err == nil {
			used = append(used, addr)
		}
	}
	for m := range s.VpnMachines(vpn) {
		add(m.GetStatus().GetVpnAddress())
	}
	for p := range s.VpnPeersOf(vpn) {
		add(p.GetAddress())
	}
	return used
}
