package poolview

import (
	"fmt"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/internal/manifest/spec"
	"github.com/provisionr/provisionr/internal/manifest/spec/wording"
	"github.com/provisionr/provisionr/internal/text"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/state"
)

// machinesPerPlace counts a pool's machines in each of its places (pairs of provider and network). machines is the total. The first
// place's count is found by subtraction, so a pool with one place needs no scan.
func machinesPerPlace(s *state.Snapshot, p *provisionrv1.Pool, machines uint32) (out []*provisionrv1.PoolPlace) {
	for i, at := range s.Places(p) {
		out = append(out, &provisionrv1.PoolPlace{Provider: at.Provider, Network: at.Network})
		if i == 0 {
			continue
		}
		for range s.MachinesIn(p.GetMetadata().GetName(), at) {
			out[i].Machines++
		}
		machines -= out[i].Machines
	}
	out[0].Machines = machines
	return out
}

// newerImages describes the images that are newer than a pool's pinned ones.
func newerImages(s *state.Snapshot, p *provisionrv1.Pool) (lines []string) {
	for _, name := range spec.Providers(p.GetSpec()) {
		i := state.StoredImage(p, s.SelectorOf(name, spec.At(p.GetSpec(), name)))
		if i < 0 || p.GetImages()[i].GetNewerId() == "" {
			continue
		}
		line := state.NewerImage(p.GetMetadata().GetName(), p.GetImages()[i])
		if len(p.GetSpec().GetProviders()) > 1 {
			line = name + ": " + line
		}
		lines = append(lines, line)
	}
	return lines
}

// Move describes the progress of a pool's move to other providers or networks. It returns "" if no machine still has to move, which it
// can usually determine without scanning all machines.
func Move(s *state.Snapshot, p *provisionrv1.Pool) string {
	name := p.GetMetadata().GetName()
	// Checking one machine in each place is enough, unless the slots may be being redistributed among providers.
	respread := len(p.GetSpec().GetProviders()) > 1 && !state.FallsBack(p) && !s.CurrentRevision(p).GetProven()
	placesToLeave := slices.DeleteFunc(s.OccupiedPlaces(name), func(at state.Place) bool {
		for m := range s.MachinesIn(name, at) {
			if stays := s.Misplaced(p, m) == ""; !stays || !respread {
				return stays
			}
		}
		return true
	})
	if len(placesToLeave) == 0 {
		return ""
	}
	arrived, remaining := 0, 0
	for m := range s.MachinesOf(name) {
		switch {
		case m.GetStatus().GetPhase() == gone:
		case slices.Contains(placesToLeave, state.PlaceOf(m)) && (!respread || s.Misplaced(p, m) != ""):
			remaining++
		case s.Slot(m.GetSpec().GetSlot()).GetHolder() == m.GetMetadata().GetName():
			arrived++
		}
	}
	return fmt.Sprintf("the pool is moving to %s; it has %d of %s in place, and %d must still leave %s",
		placeList(s.NamedPlaces(p)), arrived, text.Count(int(p.GetSpec().GetSize()), "machine"), remaining, placeList(placesToLeave))
}

// placeList names places as in "providers a, b and c".
func placeList(places []state.Place) string {
	var names, providers []string
	for _, at := range places {
		names = append(names, at.String())
		if at.Network == "" || at.Network == at.Provider {
			providers = append(providers, at.Provider)
		}
	}
	if len(places) > 1 && len(providers) == len(places) {
		return "providers " + wording.List(providers)
	}
	return wording.List(names)
}

// Places names places in stored events, so its wording must not change.
func Places(places []state.Place) string {
	names := make([]string, len(places))
	for i, at := range places {
		names[i] = at.String()
	}
	return strings.Join(names, " and ")
}
