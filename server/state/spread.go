package state

import (
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// UsesProvider reports whether a pool's spec names a provider.
func UsesProvider(p *provisionrv1.Pool, provider string) bool {
	return slices.Contains(spec.Providers(p.GetSpec()), provider)
}

// FallsBack reports whether a pool uses each provider in its list only when the preceding providers have no capacity. The alternative
// policy spreads its slots over all of them.
func FallsBack(p *provisionrv1.Pool) bool { return p.GetSpec().GetProviderPolicy() == "fallback" }

// SpreadsOverProviders reports whether a pool divides its slots among several providers.
func SpreadsOverProviders(p *provisionrv1.Pool) bool {
	return len(p.GetSpec().GetProviders()) > 1 && !FallsBack(p)
}

// ProviderFor returns the preferred provider of the slot with a 1-based index (the 3 in web-3). In a pool that spreads over providers,
// that is the provider recorded for the slot, and by default the providers alternate: with [a, b], slots 1 and 3 get a, and slot 2 gets
// b. Other pools prefer their first provider.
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
	if own := m.GetSpec().GetProvider(); FallsBack(p) && UsesProvider(p, own) {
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
