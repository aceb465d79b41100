package state

import (
	"slices"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// String names a place for people.
func (at Place) String() string {
	if at.Network == "" || at.Network == at.Provider {
		return "provider " + at.Provider
	}
	return "network " + at.Network + " of provider " + at.Provider
}

// Misplaced returns why a machine must move to match its pool, or "".
func (s *Snapshot) Misplaced(p *provisionrv1.Pool, m *provisionrv1.Machine) string {
	at := PlaceOf(m)
	if !Names(p, at.Provider) {
		return "the pool has another provider"
	}
	if Destination(p, m) != at.Provider {
		return "the pool spreads its slot to another provider"
	}
	there := At(p, at.Provider)
	if named := there.GetSpec().GetNetwork(); named != at.Network && (named != "" || s.leftForDefault(there, at)) {
		return "the pool has another network"
	}
	return ""
}

// leftForDefault reports whether a pool that names no network has given up a place's for its provider's default. A new Network may
// become that default, which must move nothing.
func (s *Snapshot) leftForDefault(p *provisionrv1.Pool, at Place) bool {
	standard := s.NetworkOf(p).GetMetadata()
	if standard.GetName() == at.Network || at.Network == "" {
		return false
	}
	var next *provisionrv1.Revision
	for _, r := range slices.Backward(slices.Collect(s.Revisions(p.GetMetadata().GetName()))) {
		if spec.At(r.GetSpec(), at.Provider).GetNetwork() == at.Network {
			return next == nil || !standard.GetCreated().AsTime().After(next.GetAt().AsTime())
		}
		next = r
	}
	return false
}

// GenerationOn returns the generation whose spec a machine gets. wanted is its pool at its target generation. A machine that waits
// to be replaced keeps the one that it has proven, if the new spec is written for another place or other disks, or is locked to
// the packages of another platform.
func (s *Snapshot) GenerationOn(wanted *provisionrv1.Pool, m *provisionrv1.Machine) uint64 {
	generation, proven := wanted.GetMetadata().GetGeneration(), m.GetStatus().GetProvenGeneration()
	if proven == 0 || proven == generation || s.FeatureLevel() < LevelMoves {
		return generation
	}
	suits := s.Misplaced(wanted, m) == "" && !s.MountsOtherDisks(wanted, m)
	suits = suits && (!Locked(wanted.GetSpec()) || SamePlatform(wanted.GetSpec(), m.GetSpec()))
	if suits || s.Revision(m.GetSpec().GetPool(), proven) == nil {
		return generation
	}
	return proven
}

// Needs returns the places that must not be deleted for a pool's sake: its [Snapshot.Places], and those that the undo of an unfinished
// rollout returns to.
func (s *Snapshot) Needs(p *provisionrv1.Pool) []Place {
	if s.FeatureLevel() < LevelMoves {
		return s.NamedPlaces(p)
	}
	name, places := p.GetMetadata().GetName(), s.Places(p)
	if proven := s.LastProven(name, 0); proven != nil && s.HasMachines(name) {
		places = append(places, s.NamedPlaces(s.PoolAt(p, proven.GetGeneration()))...)
	}
	return places
}

// NeedsProvider reports whether one of the places that a pool [Snapshot.Needs] is at a provider.
func (s *Snapshot) NeedsProvider(p *provisionrv1.Pool, provider string) bool {
	return slices.ContainsFunc(s.Needs(p), func(at Place) bool { return at.Provider == provider })
}

// SettingsIn returns the [Settings] of a pool's machines in a network. Earlier ones that its generation keeps are those of its own
// network, not of one that it moves from.
func (s *Snapshot) SettingsIn(p *provisionrv1.Pool, n *provisionrv1.Network) *provisionrv1.NetworkSpec {
	if r := s.CurrentRevision(p); r.GetNetwork() != nil && s.NetworkOf(p) == n {
		return Settings(r, n)
	}
	return Settings(nil, n)
}
