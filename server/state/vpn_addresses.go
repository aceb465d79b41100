package state

import (
	"net/netip"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// vpnAddress is an address in a VPN. tableVpnGaps contains each free address that directly follows a used address, so that the next
// free address can be found without scanning the machines. If .1, .2 and .5 are in use, the table has .3 and .6. It is updated on every
// write and is not saved in snapshots.
type vpnAddress struct {
	vpn  string
	addr netip.Addr
}

func (a vpnAddress) key() []byte {
	b := a.addr.As16()
	return append(key(a.vpn), b[:]...)
}

func (a vpnAddress) next() vpnAddress { return vpnAddress{a.vpn, a.addr.Next()} }

// vpnAddressOf returns the VPN address of a machine or peer. The result's addr is invalid if the row has none.
func vpnAddressOf(row any) (a vpnAddress) {
	var text string
	switch row := row.(type) {
	case *provisionrv1.Machine:
		a.vpn, text = row.GetStatus().GetVpn(), row.GetStatus().GetVpnAddress()
	case *provisionrv1.VpnPeer:
		a.vpn, text = row.GetSpec().GetVpn(), row.GetAddress()
	}
	if text != "" {
		a.addr, _ = netip.ParseAddr(text)
	}
	return a
}

func (s *Snapshot) inUse(a vpnAddress) bool {
	k := a.key()
	return a.addr.IsValid() && (first[any](s, TableMachines, "vpn", k) != nil || first[any](s, TableVpnPeers, "vpn", k) != nil)
}

// markGaps updates tableVpnGaps after the row before was replaced by after. Either may be nil.
func (tx *Tx) markGaps(before, after any) {
	was, is := vpnAddressOf(before), vpnAddressOf(after)
	if was == is {
		return
	}
	for _, a := range []vpnAddress{was, was.next(), is, is.next()} {
		switch {
		case !a.addr.IsValid():
		case !tx.inUse(a) && tx.inUse(vpnAddress{a.vpn, a.addr.Prev()}):
			tx.insert(tableVpnGaps, a)
		default:
			tx.remove(tableVpnGaps, a)
		}
	}
}

// VpnAllocator allocates a VPN's free addresses in ascending order, except the first and last of the range. It does not see addresses that
// are taken or released after its creation.
type VpnAllocator struct {
	state  Snapshot
	prefix netip.Prefix
	next   vpnAddress
}

// VpnAllocator returns an allocator of the addresses that are free now.
func (s *Snapshot) VpnAllocator(v *provisionrv1.Vpn) (*VpnAllocator, *errs.Error) {
	prefix, err := VpnRange(v)
	if err != nil {
		return nil, err
	}
	return &VpnAllocator{s.clone(), prefix, vpnAddress{v.GetMetadata().GetName(), prefix.Addr().Next()}}, nil
}

// Allocate takes the next address. It fails with kind Exhausted if there is none.
func (r *VpnAllocator) Allocate() (string, *errs.Error) {
	free := r.next
	// Jump to the next gap, which is the first free address after this run of used addresses.
	if r.state.inUse(free) {
		free = vpnAddress{}
		r.state.tree(tableVpnGaps, idIndex).AscendGreaterOrEqual(newEntry(string(r.next.key()), nil), takeOne(&free, string(key(r.next.vpn))))
	}
	if !r.prefix.Contains(free.addr) || !r.prefix.Contains(free.addr.Next()) {
		return "", errs.New(errs.Exhausted, "vpn %s (%s) has no free address", r.next.vpn, r.prefix).
			WithHint("apply a larger range that contains the current one, or delete peers")
	}
	r.next = free.next()
	return free.addr.String(), nil
}
