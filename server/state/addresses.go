package state

import (
	"net/netip"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Range is a network's parsed range. A network that is not managed may have none until its provider has said which.
type Range struct {
	Prefix  netip.Prefix
	Gateway netip.Addr
}

// RangeOf parses a network's range, or says what is wrong with it.
func RangeOf(n *provisionrv1.Network) (Range, *errs.Error) {
	name, spec := n.GetMetadata().GetName(), n.GetSpec()
	if spec.GetCidr() == "" && !spec.GetManaged() && spec.GetProvider() != "" {
		return Range{}, nil
	}
	prefix, err := netip.ParsePrefix(spec.GetCidr())
	if err != nil || prefix.Addr().Is4In6() {
		return Range{}, errs.New(errs.Invalid, "network %s: %.63q is not a range", name, spec.GetCidr()).
			WithHint("give a range as 10.88.0.0/24")
	}
	if prefix != prefix.Masked() {
		return Range{}, errs.New(errs.Invalid, "network %s: %s is not the first address of its range", name, prefix).
			WithHint("write %s", prefix.Masked())
	}
	r := Range{Prefix: prefix, Gateway: prefix.Addr().Next()}
	if g := spec.GetGateway(); g != "" {
		gateway, err := netip.ParseAddr(g)
		if err != nil || !prefix.Contains(gateway) {
			return Range{}, errs.New(errs.Invalid, "network %s: gateway %.63q is not an address of %s", name, g, prefix)
		}
		r.Gateway = gateway
	}
	return r, nil
}

// Usable reports whether a machine may have the address: not the network's own, the broadcast or the gateway's. Every
// address may be one of a range that is not known yet.
func (r Range) Usable(addr netip.Addr) bool {
	if !r.Prefix.IsValid() {
		return addr.IsValid()
	}
	if !addr.IsValid() || !r.Prefix.Contains(addr) || addr == r.Prefix.Addr() || addr == r.Gateway {
		return false
	}
	last := !r.Prefix.Contains(addr.Next())
	return !(addr.Is4() && last && r.Prefix.Bits() < 31)
}

// MaxMachines bounds the machine records, gone ones included until they are forgotten.
const MaxMachines = 100000

// Full is the error where no more machines can be recorded, else nil.
func (s *Snapshot) Full() *errs.Error {
	if s.MachineCount() < MaxMachines {
		return nil
	}
	return errs.New(errs.Exhausted, "there are %d machine records, which is the limit", MaxMachines).
		WithHint("wait until machines that are gone are forgotten, which takes an hour")
}

// Room says with kind Exhausted or Invalid why a pool can have no further machine now; nil means that it can.
func (s *Snapshot) Room(p *provisionrv1.Pool) *errs.Error {
	if err := s.Full(); err != nil {
		return err
	}
	network := s.NetworkOf(p)
	if !network.GetSpec().GetManaged() {
		return nil
	}
	_, err := s.FreeAddress(network)
	return err
}

// maxHoles bounds the search for a hole between claims.
const maxHoles = 1 << 20

// FreeAddress returns the address of a managed network that its next machine gets: the lowest that was never used, else the
// one that has been free for longest, so that an address rests as long as possible between two machines. It has kind
// Exhausted if there is none.
func (s *Snapshot) FreeAddress(network *provisionrv1.Network) (netip.Addr, *errs.Error) {
	name := network.GetMetadata().GetName()
	r, err := RangeOf(network)
	if err != nil {
		return netip.Addr{}, err
	}
	// Claims are kept when released, so that the used addresses are all those up to the highest claim.
	next := r.Prefix.Addr()
	if last := s.LastClaim(name); last != nil {
		if addr, err := netip.ParseAddr(last.GetAddress()); err == nil {
			next = addr
		}
	}
	for next = next.Next(); r.Prefix.Contains(next); next = next.Next() {
		if r.Usable(next) && s.HolderElsewhere(name, next.String(), "") == "" {
			return next, nil
		}
	}
	if free := s.LeastRecentlyReleased(name); free != nil {
		if addr, err := netip.ParseAddr(free.GetAddress()); err == nil {
			return addr, nil
		}
	}
	// A network that was not always managed may have holes below its highest claim: one is among so many addresses.
	claims := 0
	for range s.Claims(name) {
		if claims++; claims >= maxHoles {
			break
		}
	}
	for addr, tries := r.Prefix.Addr(), claims+4; r.Prefix.Contains(addr) && tries > 0; addr, tries = addr.Next(), tries-1 {
		if r.Usable(addr) && s.Claim(name, addr.String()) == nil && s.HolderElsewhere(name, addr.String(), "") == "" {
			return addr, nil
		}
	}
	return netip.Addr{}, errs.New(errs.Exhausted, "network %s (%s) has no free address", name, r.Prefix).
		WithHint("make a larger network, or wait until machines that are going are gone")
}

// HolderElsewhere returns the machine that has an address in another routing domain, if there is one but the machine itself.
// A provider may report an address outside the range of its network, which another network's machine has; yet an address has
// one pointer.
func (s *Snapshot) HolderElsewhere(network, address, machine string) string {
	domains := func(yield func(string) bool) {
		for n := range s.Networks() {
			if !yield(n.GetMetadata().GetName()) {
				return
			}
		}
		for p := range s.Providers() {
			if !yield(ProviderDomain(p.GetMetadata().GetName())) {
				return
			}
		}
	}
	for domain := range domains {
		if holder := s.Claim(domain, address).GetMachine(); domain != network && holder != "" && holder != machine {
			return holder
		}
	}
	return ""
}
