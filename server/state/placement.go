package state

import (
	"slices"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Spreads reports whether a pool's machines are spread across zones. That is off by default with a placement group, which may be zonal.
func Spreads(p *provisionrv1.Placement) bool {
	if p != nil && p.Spread != nil {
		return p.GetSpread()
	}
	return p.GetGroup() == ""
}

// PublicAddress returns the reserved address for a machine index, counted from 1, or "".
func PublicAddress(p *provisionrv1.Placement, index uint32) string {
	if all := p.GetPublicAddresses(); index > 0 && int(index) <= len(all) {
		return all[index-1]
	}
	return ""
}

// RotateZones orders a provider's launch options so that consecutive machines prefer different availability zones. It keeps the order of
// instance types, and rotates the zones within each type by the 1-based machine index. With zones a, b and c, machine 2 tries b, c, a.
func RotateZones(choices []*provisionrv1.Choice, index uint32) []*provisionrv1.Choice {
	var zones []string
	for _, c := range choices {
		if !slices.Contains(zones, c.GetZone()) {
			zones = append(zones, c.GetZone())
		}
	}
	if len(zones) < 2 || index == 0 {
		return choices
	}
	firstZone := int(index-1) % len(zones)
	distance := func(c *provisionrv1.Choice) int {
		return (slices.Index(zones, c.GetZone()) - firstZone + len(zones)) % len(zones)
	}
	sameType := func(a, b *provisionrv1.Choice) bool { return a.GetType() == b.GetType() && a.GetSpot() == b.GetSpot() }
	choices = slices.Clone(choices)
	for first, next := 0, 0; first < len(choices); first = next {
		for next < len(choices) && sameType(choices[first], choices[next]) {
			next++
		}
		slices.SortStableFunc(choices[first:next], func(a, b *provisionrv1.Choice) int { return distance(a) - distance(b) })
	}
	return choices
}

// IsSpot reports whether a machine was launched on spot capacity.
func IsSpot(m *provisionrv1.Machine) bool { return m.GetStatus().GetLaunch().GetChoice().GetSpot() }
