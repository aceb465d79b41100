package dnszone

import (
	"context"
	"net/netip"
	"slices"
	"sync/atomic"

	"github.com/provisionr/provisionr/server/state"
)

// exemptSources is the set of source addresses that the DNS rate limit does not apply to: the machines' networks and the zones'
// secondary servers. watch keeps it up to date.
type exemptSources struct {
	known atomic.Pointer[knownSources]
}

type knownSources struct {
	networks    []netip.Prefix
	secondaries map[netip.Addr]bool
}

func (k *exemptSources) has(addr netip.Addr) bool {
	known := k.known.Load()
	return known != nil && (known.secondaries[addr] || slices.ContainsFunc(known.networks, func(p netip.Prefix) bool { return p.Contains(addr) }))
}

func knownOf(s *state.Snapshot) *knownSources {
	known := &knownSources{secondaries: map[netip.Addr]bool{}}
	for n := range s.Networks() {
		if prefix, err := netip.ParsePrefix(n.GetSpec().GetCidr()); err == nil {
			known.networks = append(known.networks, prefix)
		}
	}
	for z := range s.Zones() {
		for _, secondary := range z.GetSpec().GetTransfer().GetSecondaries() {
			// The port is where the secondary receives notifications, not the source port of its queries.
			if at, err := SecondaryAddress(secondary.GetAddress()); err == nil {
				known.secondaries[at.Addr().Unmap()] = true
			}
		}
	}
	return known
}

func (k *exemptSources) watch(ctx context.Context, store *state.Store) error {
	for {
		changed := store.Watch(state.TableNetworks, state.TableZones)
		k.known.Store(knownOf(store.Read()))
		select {
		case <-ctx.Done():
			return nil
		case <-changed:
		}
	}
}

// SecondaryAddress reads IP or IP:PORT.
func SecondaryAddress(text string) (netip.AddrPort, error) {
	if addr, err := netip.ParseAddr(text); err == nil {
		return netip.AddrPortFrom(addr, 53), nil
	}
	return netip.ParseAddrPort(text)
}
