package gce

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/server/provider"
)

// page is one page of a list over zones.
type page[T any] struct {
	scopes       []inScope[T]
	next         string
	unreachables []string
	warning      string // its code
}

// inScope holds a page's items for one zone or other scope.
type inScope[T any] struct {
	zone    string
	items   []T
	warning string // its code
}

// regional returns the items in the region's zones, using an aggregated list or, if the server has none, one list per zone.
func regional[T any](ctx context.Context, p connected, what string,
	inAll func(token string) (page[T], error), inZone func(zone, token string) (page[T], error),
) ([]inScope[T], error) {
	all, err := scopesOf(p, what, inAll)
	if !p.unimplemented(ctx, err, what+" are listed zone by zone") {
		return all, inconclusive(p.classify("list "+what, err))
	}
	zones, err := p.zones(ctx)
	if err == nil && len(zones) == 0 {
		err = provider.Errorf(provider.Unknown, "gce: cannot list %s: region %s has no zones", what, p.region)
	}
	for _, zone := range zones {
		some, err := scopesOf(p, what, func(token string) (page[T], error) { return inZone(zone, token) })
		if err != nil {
			return nil, inconclusive(p.classify("list "+what, err))
		}
		all = append(all, some...)
	}
	return all, inconclusive(err)
}

// scopesOf reads all pages of a list, or fails.
func scopesOf[T any](p connected, what string, next func(token string) (page[T], error)) (all []inScope[T], _ error) {
	token := ""
	for range maxPages {
		of, err := next(token)
		err = cmp.Or(err, p.checkComplete(what, of.unreachables, of.warning))
		slices.SortFunc(of.scopes, func(a, b inScope[T]) int { return cmp.Compare(a.zone, b.zone) })
		for _, s := range of.scopes {
			if p.inRegion(s.zone) {
				all, err = append(all, s), cmp.Or(err, p.checkComplete(what, nil, s.warning))
			}
		}
		if err != nil {
			return nil, err
		}
		if token = of.next; token == "" {
			return all, nil
		}
	}
	return nil, provider.Errorf(provider.Unknown, "gce: the list of %s has more than %d pages", what, maxPages)
}

// val returns what an optional field points to, or the zero value.
func val[T any](field *T) T { return *cmp.Or(field, new(T)) }

// checkComplete returns an error if a page may be missing items of this region. Other regions and their zones are ignored. Since
// version 2026-09-01 of the API, which the client library asks for or exceeds, an aggregated list names them without being told to.
func (p *Provider) checkComplete(what string, unreachables []string, warning string) error {
	for _, u := range unreachables {
		elsewhere := strings.Contains(u, "zones/") && !p.inRegion(base(u)) || strings.Contains(u, "regions/") && base(u) != p.region
		if !elsewhere {
			return provider.Errorf(provider.Unknown, "gce: the list of %s is not complete: %s is unreachable", what, u)
		}
	}
	if len(unreachables) == 0 && warning != "" && warning != "NO_RESULTS_ON_PAGE" {
		return provider.Errorf(provider.Unknown, "gce: the list of %s is not complete: %s", what, warning)
	}
	return nil
}
