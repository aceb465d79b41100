package gce

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/provisionr/provisionr/server/provider"
)

// page is one page of an aggregated or zonal list response, in a form common to both.
type page[T any] struct {
	scopes       []zoneItems[T]
	next         string   // the token of the next page
	unreachables []string // the zones and regions that the API could not read
	warning      string   // the warning's code, or ""
}

// zoneItems contains a page's items for one zone or other scope.
type zoneItems[T any] struct {
	zone    string
	items   []T
	warning string // the warning's code, or ""
}

// listInRegion returns the items in the region's zones, using an aggregated list or, if the server does not implement that, one list
// per zone. The callbacks fetch one page. what names the resource type in messages, such as "disks".
func listInRegion[T any](ctx context.Context, p connected, what string,
	aggregatedPage func(token string) (page[T], error), zonalPage func(zone, token string) (page[T], error),
) ([]zoneItems[T], error) {
	all, err := readAllPages(p, what, aggregatedPage)
	if !p.unimplemented(ctx, err, what+" are listed zone by zone") {
		return all, inconclusive(p.classify("list "+what, err))
	}
	zones, err := p.zones(ctx)
	if err == nil && len(zones) == 0 {
		err = provider.Errorf(provider.Unknown, "gce: cannot list %s: region %s has no zones", what, p.region)
	}
	for _, zone := range zones {
		items, err := readAllPages(p, what, func(token string) (page[T], error) { return zonalPage(zone, token) })
		if err != nil {
			return nil, inconclusive(p.classify("list "+what, err))
		}
		all = append(all, items...)
	}
	return all, inconclusive(err)
}

// readAllPages returns the region's items from all pages of a list. It fails if any page may be incomplete.
func readAllPages[T any](p connected, what string, fetch func(token string) (page[T], error)) (all []zoneItems[T], _ error) {
	token := ""
	for range maxPages {
		current, err := fetch(token)
		err = cmp.Or(err, p.checkComplete(what, current.unreachables, current.warning))
		slices.SortFunc(current.scopes, func(a, b zoneItems[T]) int { return cmp.Compare(a.zone, b.zone) })
		for _, s := range current.scopes {
			if p.inRegion(s.zone) {
				all = append(all, s)
				err = cmp.Or(err, p.checkComplete(what, nil, s.warning))
			}
		}
		if err != nil {
			return nil, err
		}
		if token = current.next; token == "" {
			return all, nil
		}
	}
	return nil, provider.Errorf(provider.Unknown, "gce: the list of %s has more than %d pages", what, maxPages)
}

// valueOrZero returns what an optional field points to, or the zero value.
func valueOrZero[T any](field *T) T { return *cmp.Or(field, new(T)) }

// checkComplete returns an error if a page may be missing items of this region. It ignores other regions and their zones being
// unreachable. An aggregated list reports unreachable scopes by default since API version 2026-09-01, and the client library requests
// that version or a later one.
func (p *Provider) checkComplete(what string, unreachables []string, warning string) error {
	for _, u := range unreachables {
		zoneOfOtherRegion := strings.Contains(u, "zones/") && !p.inRegion(baseName(u))
		otherRegion := strings.Contains(u, "regions/") && baseName(u) != p.region
		if !zoneOfOtherRegion && !otherRegion {
			return provider.Errorf(provider.Unknown, "gce: the list of %s is not complete: %s is unreachable", what, u)
		}
	}
	if len(unreachables) == 0 && warning != "" && warning != "NO_RESULTS_ON_PAGE" {
		return provider.Errorf(provider.Unknown, "gce: the list of %s is not complete: %s", what, warning)
	}
	return nil
}
