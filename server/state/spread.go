package state

import (
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Names reports whether a pool's spec names a provider.
func Names(p *provisionrv1.Pool, provider string) bool {
	return slices.Contains(spec.Providers(p.GetSpec()), provider)
}

// FallsBack reports whether a pool uses each provider in its list only when the preceding providers have no capacity. The alternative
// policy spreads its slots over all of them.
func FallsBack(p *provisionrv1.Pool) bool { return p.GetSpec().GetProviderPolicy() == "fallback" }

// SpreadsOverProviders reports whether a pool divides its slots among several providers.
func SpreadsOverProviders(p *provisionrv1.Pool) bool {
	return len(p.GetSpec().GetProviders()) > 1 && !FallsBack(p)
}

// ProviderFor returns the provider that a slot prefers. Slots are counted from 1.
func ProviderFor(p *provisionrv1.Pool, index uint32) string {
	all := p.GetSpec().GetProviders()
	if !SpreadsOverProviders(p) || index == 0 {
		return ProviderName(p)
	}
	if recorded := p.GetSlotProviders(); int(index) <= len(recorded) && int(recorded[index-1]) < len(all) {
		return all[recorded[index-1]]
	}
	return all[int(index-1)%len(all)]
}

// Destination returns the provider at which a machine should run. Under the fallback policy, a machine may stay at any of the pool's
// providers.
func Destination(p *provisionrv1.Pool, m *provisionrv1.Machine) string {
	if own := m.GetSpec().GetProvider(); FallsBack(p) && Names(p, own) {
		return own
	}
	return ProviderFor(p, m.GetSpec().GetIndex())
}

// NumberAtProvider returns a slot's 1-based position among the slots that prefer the same provider. Availability zones are assigned
// round-robin by this number. If they were assigned by slot number, with two providers of two zones each, slots 1 and 3 would share a
// zone.
func NumberAtProvider(p *provisionrv1.Pool, index uint32) uint32 {
	if !SpreadsOverProviders(p) {
		return index
	}
	provider, number := ProviderFor(p, index), uint32(0)
	for other := range index {
		if ProviderFor(p, other+1) == provider {
			number++
		}
	}
	return number
}
