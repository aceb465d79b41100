package driver

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/provider"
)

// choiceLimit bounds an offer: after 64 choices without capacity, waiting is better than trying more.
const choiceLimit = 64

// Type is a machine type together with its availability for one wish, that is, one pool's requirements. A provider's Resolve turns
// types into an offer: an ordered list of choices of type and place, which launches try until one has capacity.
type Type struct {
	provider.MachineType
	// ID identifies the type in a launch request. A pool may also select the type by it. Default: the name.
	ID string
	// Rank is a sort key that takes precedence over the cost. Ranks are compared element by element, lowest first.
	Rank []float64
	// RootGiB is the size of a root disk that comes with the type.
	RootGiB int
	// Places are where the type is available to the wish, in order of preference.
	Places             []Place
	NoSpot, NoOnDemand bool
	// Extra is added to Choice.extra.
	Extra map[string]string
}

// Place is a zone and, in clouds where subnets belong to a zone, a subnet.
type Place struct{ Zone, Subnet string }

// Places returns a place for each zone.
func Places(zones []string) (all []Place) {
	for _, zone := range zones {
		all = append(all, Place{Zone: zone})
	}
	return all
}

// LastIf returns an element for [Type.Rank] that sorts a type after the others if last is true.
func LastIf(last bool) float64 {
	if last {
		return 1
	}
	return 0
}

// Zones returns the wanted zones, or all known zones if wanted is empty. It returns Invalid if a wanted zone is unknown.
func Zones(wanted, known []string) ([]string, error) {
	if len(wanted) == 0 {
		return known, nil
	}
	for _, zone := range wanted {
		if !slices.Contains(known, zone) {
			return nil, provider.Errorf(provider.Invalid, "there is no zone %q%s", zone, provider.SuggestOrList(zone, known))
		}
	}
	return wanted, nil
}

// NewestImage returns the newest matching image. It skips images that Provisionr has baked, which can only be selected by ID.
func NewestImage[T any](all []T, name func(T) string, matches func(T) bool, oldToNew func(a, b T) int) (newest T, found bool) {
	for _, i := range all {
		if !matches(i) || provider.IsBaked(name(i)) {
			continue
		}
		if !found || oldToNew(i, newest) > 0 {
			newest, found = i, true
		}
	}
	return newest, found
}

// PickTypes is like [provider.PickTypes], but orders types by Rank before cost, and lets a pool name a type by its ID.
func PickTypes(all []Type, h *provisionrv1.Hardware) (picked []Type, _ error) {
	all = slices.SortedFunc(slices.Values(all), func(a, b Type) int {
		return cmp.Or(slices.Compare(a.Rank, b.Rank), cmp.Compare(a.Cost, b.Cost), cmp.Compare(a.Name, b.Name))
	})
	var catalogue []provider.MachineType
	named := map[string]Type{}
	// Each name may be there only once, or it would be ambiguous.
	add := func(name string, t Type) {
		if _, taken := named[name]; !taken {
			named[name] = t
			t.Name = name
			catalogue = append(catalogue, t.MachineType)
		}
	}
	for _, t := range all {
		add(t.Name, t)
		if slices.Contains(h.GetTypes(), t.ID) {
			add(t.ID, t)
		}
	}
	found, err := provider.FirstTypes(catalogue, h)
	for _, t := range found {
		picked = append(picked, named[t.Name])
	}
	return picked, err
}

// SmallestDisks returns the types with the smallest root disk, for baking an image. An image needs a disk at least as large as its
// source machine's, so an image from these types fits all the others.
func SmallestDisks(types []Type) []Type {
	least := slices.MinFunc(types, func(a, b Type) int { return a.RootGiB - b.RootGiB }).RootGiB
	return slices.DeleteFunc(slices.Clone(types), func(t Type) bool { return t.RootGiB > least })
}

// Choices returns a choice for every combination of base, type and place, in that order. All spot choices come before their on-demand
// fallbacks.
func Choices(w *provisionrv1.Wish, types []Type, bases ...*provisionrv1.Choice) (all []*provisionrv1.Choice) {
	for _, spot := range provider.SpotOrder(w) {
		for _, base := range bases {
			for _, t := range types {
				all = append(all, t.Choices(w, base, spot)...)
			}
		}
	}
	return all
}

// Choices returns one choice for each distinct place of the type. base supplies the fields that depend on neither type nor place.
func (t Type) Choices(w *provisionrv1.Wish, base *provisionrv1.Choice, spot bool) (all []*provisionrv1.Choice) {
	unavailable := t.NoOnDemand
	if spot {
		unavailable = t.NoSpot
	}
	if unavailable {
		return nil
	}
	for i, at := range t.Places {
		if slices.Contains(t.Places[:i], at) {
			continue
		}
		c := &provisionrv1.Choice{
			Type: cmp.Or(t.ID, t.Name), TypeName: t.Name, Architecture: t.Architecture, Cpus: t.CPUs, MemoryMib: t.MemoryMiB,
			Zone: at.Zone, Subnet: at.Subnet, PriceClass: "on-demand", Extra: maps.Clone(t.Extra),
		}
		if spot {
			c.Spot, c.PriceClass, c.MaxPrice = true, "spot", w.GetSpot().GetMaxPrice()
		}
		proto.Merge(c, base)
		all = append(all, c)
	}
	return all
}

// Shorten truncates the choices to choiceLimit. If on-demand fallbacks follow the spot choices, half of the limit is reserved for them.
func Shorten(choices []*provisionrv1.Choice) []*provisionrv1.Choice {
	fallback := slices.IndexFunc(choices, func(c *provisionrv1.Choice) bool { return !c.GetSpot() })
	if len(choices) > choiceLimit && fallback > choiceLimit/2 {
		choices = slices.Concat(choices[:choiceLimit/2], choices[fallback:])
	}
	return choices[:min(choiceLimit, len(choices))]
}

// Missing returns how many of the wish's machines do not exist yet. Only these need quota, because the pool's existing machines are
// already part of the account's usage.
func Missing[T any](w *provisionrv1.Wish, machines []T, poolOf func(T) string) int64 {
	count := int64(w.GetCount())
	for _, m := range machines {
		if poolOf(m) == w.GetPool() {
			count--
		}
	}
	return max(0, count)
}

// Quota is a limit of the account. Each is the amount that one machine uses. A negative Limit means unlimited.
type Quota struct {
	Name              string
	Used, Limit, Each int64
}

// Shortage says which quotas have no room for count more machines, or returns "".
func Shortage(quotas []Quota, count int64) string {
	var short []string
	for _, q := range quotas {
		// An account can be over a limit that was lowered. That is not a shortage unless more is needed.
		if need := q.Each * count; need > 0 && q.Limit >= 0 && q.Used+need > q.Limit {
			short = append(short, fmt.Sprintf("%s: %d more are needed, %d of %d are in use", q.Name, need, q.Used, q.Limit))
		}
	}
	return strings.Join(short, "; ")
}

// WithinQuota returns the choices whose quotas allow count more machines. why describes the shortage of the first rejected choice.
func WithinQuota(
	all []*provisionrv1.Choice, count int64, quotas func(*provisionrv1.Choice) []Quota,
) (fit []*provisionrv1.Choice, why string) {
	for _, c := range all {
		if short := Shortage(quotas(c), count); short == "" {
			fit = append(fit, c)
		} else if why == "" {
			why = short + " (type " + c.GetTypeName() + ")"
		}
	}
	return fit, why
}
