package state

import (
	"cmp"
	"iter"
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Place is where machines are: a provider and a network, which is "" if the provider has none.
type Place struct{ Provider, Network string }

// PlaceOf returns the place of a machine.
func PlaceOf(m *provisionrv1.Machine) Place {
	return Place{m.GetSpec().GetProvider(), m.GetSpec().GetNetwork()}
}

func placeKey(pool string, at Place) []byte { return key(pool, at.Provider, at.Network) }

// At returns the pool with the settings that apply at one of its providers: see [spec.At].
func At(p *provisionrv1.Pool, provider string) *provisionrv1.Pool {
	providerSpec := spec.At(p.GetSpec(), provider)
	if providerSpec == p.GetSpec() {
		return p
	}
	return &provisionrv1.Pool{
		ApiVersion: p.GetApiVersion(), Kind: p.GetKind(), Metadata: p.GetMetadata(), Spec: providerSpec, Initializations: p.GetInitializations(),
		Status: p.GetStatus(), Rollout: p.GetRollout(), Fleet: p.GetFleet(), Images: p.GetImages(),
	}
}

// NamedPlaces returns the places that a pool's spec names, in its order.
func (s *Snapshot) NamedPlaces(p *provisionrv1.Pool) (places []Place) {
	for _, provider := range spec.Providers(p.GetSpec()) {
		places = append(places, Place{provider, s.NetworkOf(At(p, provider)).GetMetadata().GetName()})
	}
	return places
}

// Places returns the sorted places where a pool has or may get machines: the places named by its spec and by its settled generation
// (the one that new machines get), and the places of its machines that are not gone. The pool need not be stored. Places does not scan
// the machines, so it is cheap for a pool of any size.
func (s *Snapshot) Places(p *provisionrv1.Pool) []Place {
	places := s.NamedPlaces(p)
	if settled := s.PoolAt(p, Wanted(p, nil)); settled != p {
		places = append(places, s.NamedPlaces(settled)...)
	}
	places = append(places, s.OccupiedPlaces(p.GetMetadata().GetName())...)
	slices.SortFunc(places, func(a, b Place) int {
		return cmp.Or(cmp.Compare(a.Provider, b.Provider), cmp.Compare(a.Network, b.Network))
	})
	return slices.Compact(places)
}

// OccupiedPlaces returns, sorted, the places of a pool's machines that are not gone.
func (s *Snapshot) OccupiedPlaces(pool string) (places []Place) {
	rows := s.tree(TableMachines, "place").share()
	for from := key(pool); ; {
		var next *provisionrv1.Machine
		rows.AscendGreaterOrEqual(newEntry(string(from), nil), takeOne(&next, string(key(pool))))
		if next == nil {
			return places
		}
		places = append(places, PlaceOf(next))
		// Seek past all other machines in this place.
		from = append(placeKey(pool, PlaceOf(next)), 0xff)
	}
}

// MachinesIn yields a pool's machines in one place that are not gone.
func (s *Snapshot) MachinesIn(pool string, at Place) iter.Seq[*provisionrv1.Machine] {
	return scan[*provisionrv1.Machine](s, TableMachines, "place", placeKey(pool, at))
}
