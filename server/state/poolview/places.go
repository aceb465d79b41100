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

// places divides a pool's machines among its places. The first gets the rest, so that the usual pool is not counted again.
func places(s *state.Snapshot, p *provisionrv1.Pool, machines uint32) (out []*provisionrv1.PoolPlace) {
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

// Move says how far a pool has moved, or returns "" if it has no machine in a place that it has left. Only then it looks at them all.
func Move(s *state.Snapshot, p *provisionrv1.Pool) string {
	name := p.GetMetadata().GetName()
	// One machine speaks for its place, unless slots may be spread anew.
	respread := len(p.GetSpec().GetProviders()) > 1 && !state.FallsBack(p) && !s.CurrentRevision(p).GetProven()
	left := slices.DeleteFunc(s.OccupiedPlaces(name), func(at state.Place) bool {
		for m := range s.MachinesIn(name, at) {
			if stays := s.Misplaced(p, m) == ""; !stays || !respread {
				return stays
			}
		}
		return true
	})
	if len(left) == 0 {
		return ""
	}
	arrived, remaining := 0, 0
	for m := range s.MachinesOf(name) {
		switch {
		case m.GetStatus().GetPhase() == gone:
		case slices.Contains(left, state.PlaceOf(m)) && (!respread || s.Misplaced(p, m) != ""):
			remaining++
		case s.Slot(m.GetSpec().GetSlot()).GetHolder() == m.GetMetadata().GetName():
			arrived++
		}
	}
	return fmt.Sprintf("the pool is moving to %s; it has %d of %s in place, and %d must still leave %s",
		placeList(s.NamedPlaces(p)), arrived, text.Count(int(p.GetSpec().GetSize()), "machine"), remaining, placeList(left))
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
