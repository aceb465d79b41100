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

// Type is a machine type, as it is for one wish.
type Type struct {
	provider.MachineType
	// ID is what a launch names, and a pool may. Default: the name.
	ID string
	// Rank orders types before their cost does, element by element.
	Rank []float64
	// RootGiB is the size of a root disk that comes with the type.
	RootGiB int
	// Places are where the wish can have it, in order.
	Places             []Place
	NoSpot, NoOnDemand bool
	// Extra is added to Choice.extra.
	Extra map[string]string
}

// Place is a zone, with a subnet where those belong to one.
type Place struct{ Zone, Subnet string }

// Places returns a place for each zone.
func Places(zones []string) (all []Place) {
	for _, zone := range zones {
		all = append(all, Place{Zone: zone})
	}
	return all
}

// LastIf is an element of [Type.Rank].
func LastIf(last bool) float64 {
	if last {
		return 1
	}
	return 0
}

// Zones returns the wanted zones, or else all that are known.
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

// NewestImage returns the newest of the images that a selector matches. That is never a baked one, which only its ID selects.
func NewestImage[T any](all []T, name func(T) string, matches func(T) bool, oldToNew func(a, b T) int) (newest T, found bool) {
	for _, i := range all {
		if matches(i) && !provider.IsBaked(name(i)) && (!found || oldToNew(i, newest) > 0) {
			newest, found = i, true
		}
	}
	return newest, found
}

// PickTypes is [provider.PickTypes] with ranks and IDs.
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

// SmallestDisks keeps the types with the least root disk. An image needs a disk as large as its machine's, so it then fits all types.
func SmallestDisks(types []Type) []Type {
	least := slices.MinFunc(types, func(a, b Type) int { return a.RootGiB - b.RootGiB }).RootGiB
	return slices.DeleteFunc(slices.Clone(types), func(t Type) bool { return t.RootGiB > least })
}

// Choices returns each type in each of its places, for each base in turn. All spot choices come before their fallbacks.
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

// Choices returns the type in each of its places, once. base has what does not depend on either.
func (t Type) Choices(w *provisionrv1.Wish, base *provisionrv1.Choice, spot bool) (all []*provisionrv1.Choice) {
	if spot && t.NoSpot || !spot && t.NoOnDemand {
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

// Shorten bounds the choices of an offer. If spot choices have a fallback, that gets half of the room.
func Shorten(choices []*provisionrv1.Choice) []*provisionrv1.Choice {
	fallback := slices.IndexFunc(choices, func(c *provisionrv1.Choice) bool { return !c.GetSpot() })
	if len(choices) > choiceLimit && fallback > choiceLimit/2 {
		choices = slices.Concat(choices[:choiceLimit/2], choices[fallback:])
	}
	return choices[:min(choiceLimit, len(choices))]
}

// Missing returns how many machines of a wish are not among the cluster's yet. The others are part of what the account uses.
func Missing[T any](w *provisionrv1.Wish, machines []T, poolOf func(T) string) int64 {
	count := int64(w.GetCount())
	for _, m := range machines {
		if poolOf(m) == w.GetPool() {
			count--
		}
	}
	return max(0, count)
}

// Quota is a limit of the account, and what each machine of some type takes of it. A negative limit is none.
type Quota struct {
	Name              string
	Used, Limit, Each int64
}

// Shortage says which quotas have no room for count more machines, or returns "".
func Shortage(quotas []Quota, count int64) string {
	var short []string
	for _, q := range quotas {
		// An account can be over a limit that was lowered. That hinders nobody who needs no more.
		if need := q.Each * count; need > 0 && q.Limit >= 0 && q.Used+need > q.Limit {
			short = append(short, fmt.Sprintf("%s: %d more are needed, %d of %d are in use", q.Name, need, q.Used, q.Limit))
		}
	}
	return strings.Join(short, "; ")
}

// WithinQuota returns the choices that have room for count more machines, and what the first of the others lacks.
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
