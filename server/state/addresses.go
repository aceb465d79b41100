package state

import (
	"net/netip"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Range is a network's parsed range. It is zero for an unmanaged network until the provider has reported it.
type Range struct {
	Prefix  netip.Prefix
	Gateway netip.Addr
}

// RangeOf parses and validates a network's range.
func RangeOf(n *provisionrv1.Network) (Range, *errs.Error) {
	name, spec := n.GetMetadata().GetName(), n.GetSpec()
	// The provider has not reported the range of this unmanaged network yet.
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

// Usable reports whether addr is in range and is not the network, broadcast or gateway address. An unknown range accepts any address.
func (r Range) Usable(addr netip.Addr) bool {
	if !r.Prefix.IsValid() {
		return addr.IsValid()
	}
	if !addr.IsValid() || !r.Prefix.Contains(addr) || addr == r.Prefix.Addr() || addr == r.Gateway {
		return false
	}
	isLast := !r.Prefix.Contains(addr.Next())
	isBroadcast := addr.Is4() && isLast && r.Prefix.Bits() < 31
	return !isBroadcast
}

// MaxMachines limits the number of machine records, including the records of gone machines that have not been deleted yet.
const MaxMachines = 100000

// Full returns an error if there are already [MaxMachines] records.
func (s *Snapshot) Full() *errs.Error {
	if s.MachineCount() < MaxMachines {
		return nil
	}
	return errs.New(errs.Exhausted, "there are %d machine records, which is the limit", MaxMachines).
		WithHint("wait until machines that are gone are forgotten, which takes an hour")
}

// CheckRoomForMachine checks that there is room for another machine in a pool: a free record and, in a managed network, a free address. Its error is
// of kind Exhausted or Invalid.
func (s *Snapshot) CheckRoomForMachine(p *provisionrv1.Pool) *errs.Error {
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

// maxHoles bounds the search for an unused address below the highest claimed one.
const maxHoles = 1 << 20

// FreeAddress returns the next address to assign in a managed network. To delay reuse, it prefers the lowest address that was never
// used, and then the address that has been free the longest. It fails with kind Exhausted if no address is free.
func (s *Snapshot) FreeAddress(network *provisionrv1.Network) (netip.Addr, *errs.Error) {
	name := network.GetMetadata().GetName()
	r, err := RangeOf(network)
	if err != nil {
		return netip.Addr{}, err
	}
	// A claim records that an address was assigned to a machine. Claims remain after their release, so every address above the highest
	// claim has never been used.
	next := r.Prefix.Addr()
	if last := s.LastClaim(name); last != nil {
		if addr, err := netip.ParseAddr(last.GetAddress()); err == nil {
			next = addr
		}
	}
	for next = next.Next(); r.Prefix.Contains(next); next = next.Next() {
		if r.Usable(next) && s.HolderElsewhere(name, next.String(), "") == "" && !s.usedWithoutRecord(next.String()) {
			return next, nil
		}
	}
	if free := s.LeastRecentlyReleased(name); free != nil && !s.usedWithoutRecord(free.GetAddress()) {
		if addr, err := netip.ParseAddr(free.GetAddress()); err == nil {
			return addr, nil
		}
	}
	// A network that was not always managed may have holes below its highest claim. The number of claims bounds the search.
	claims := len(s.LastRestore().GetUnknown()) + len(s.Cluster().GetKeptInstances())
	for range s.Claims(name) {
		if claims++; claims >= maxHoles {
			break
		}
	}
	for addr, tries := r.Prefix.Addr(), claims+4; r.Prefix.Contains(addr) && tries > 0; addr, tries = addr.Next(), tries-1 {
		unclaimed := s.Claim(name, addr.String()).GetMachine() == "" && s.HolderElsewhere(name, addr.String(), "") == ""
		if r.Usable(addr) && unclaimed && !s.usedWithoutRecord(addr.String()) {
			return addr, nil
		}
	}
	return netip.Addr{}, errs.New(errs.Exhausted, "network %s (%s) has no free address", name, r.Prefix).
		WithHint("make a larger network, or wait until machines that are going are gone")
}

// HolderElsewhere returns the ID of a machine, other than the given one, that has claimed the address in another network or provider
// domain, or "". The check is needed because a provider may report an address outside its network's range, and an address can have only
// one PTR record.
func (s *Snapshot) HolderElsewhere(network, address, machine string) string {
	var domains []string
	for n := range s.Networks() {
		domains = append(domains, n.GetMetadata().GetName())
	}
	for p := range s.Providers() {
		domains = append(domains, ProviderDomain(p.GetMetadata().GetName()))
	}
	for _, domain := range domains {
		if holder := s.Claim(domain, address).GetMachine(); domain != network && holder != "" && holder != machine {
			return holder
		}
	}
	return ""
}
