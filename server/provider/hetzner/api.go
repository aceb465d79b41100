package hetzner

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hetznercloud/hcloud-go/v2/hcloud"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// pageSize is the largest per_page (the reference, "Pagination").
	pageSize = 50
	// maxPages bounds a list at 100,000 items.
	maxPages = 2000
	// rateLimitDelay is the retry delay after a rate limit error. Hetzner refills one request a second, so five are available by then.
	rateLimitDelay = 5 * time.Second
)

// call sends one API request with in as its JSON body, and decodes the response into out. Both may be nil.
func (p *Provider) call(ctx context.Context, method, path string, in, out any) (hcloud.Meta, error) {
	token, err := p.token()
	if err != nil {
		return hcloud.Meta{}, err
	}
	var body io.Reader
	if in != nil {
		data, err := json.Marshal(in)
		if err != nil {
			return hcloud.Meta{}, unknown("cannot encode a request: %w", err)
		}
		body = bytes.NewReader(data)
	}
	request, err := p.client.NewRequest(ctx, method, path, body)
	if err != nil {
		return hcloud.Meta{}, unknown("cannot use the endpoint: %w", err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	var meta hcloud.Meta
	response, err := p.client.Do(request, out)
	if response != nil {
		meta = response.Meta
		p.budget.observe(meta.Ratelimit)
	}
	resource, _, _ := strings.Cut(path, "?")
	return meta, p.classify(method+" "+resource, err)
}

// classify converts an SDK error to a provider.Error, by the error codes of the API reference ("Errors"). A response without a code is
// Unknown, because it may come from a proxy.
func (p *Provider) classify(what string, err error) error {
	if err == nil {
		return nil
	}
	var apiErr hcloud.Error
	if !errors.As(err, &apiErr) {
		return unknown("%s: %w", what, err)
	}
	kind, hint := provider.Unknown, ""
	switch apiErr.Code {
	case hcloud.ErrorCodeNotFound:
		kind = provider.NotFound
	case hcloud.ErrorCodeRateLimitExceeded:
		kind, hint = provider.RateLimited, ": all tools of a project share its calls; lower callsPerSecond, or give the cluster its own project"
	case hcloud.ErrorCodeUnauthorized, hcloud.ErrorCodeForbidden, "token_readonly":
		kind, hint = provider.Unauthorized, ": "+p.tokenRemedy()
	case hcloud.ErrorCodeResourceLimitExceeded:
		kind, hint = provider.QuotaExceeded, ": "+limitsRemedy
	case hcloud.ErrorCodeResourceUnavailable, hcloud.ErrorCodePlacementError, hcloud.ErrorCodeNoSpaceLeftInLocation,
		hcloud.ErrorCodeNoSubnetAvailable:
		kind = provider.NoCapacity
	case hcloud.ErrorCodeInvalidInput, hcloud.ErrorCodeJSONError, hcloud.ErrorCodeInvalidServerType, hcloud.ErrorUnsupportedError:
		kind, hint = provider.Invalid, invalidFields(apiErr)
	case hcloud.ErrorCodeProtected:
		hint = ": turn its protection off"
	}
	// StabilizeError removes the correlation ID, so that repeated errors have the same text and are merged into one event.
	classified := provider.Errorf(kind, "hetzner: %s: %w%s", what, hcloud.StabilizeError(apiErr), hint)
	if kind == provider.RateLimited {
		classified.After = rateLimitDelay
	}
	return classified
}

const limitsRemedy = "see Limits in the Hetzner Console"

// invalidFields formats the API's message for each invalid field. It omits user_data, because the message might quote its secrets.
func invalidFields(apiErr hcloud.Error) (text string) {
	details, _ := apiErr.Details.(hcloud.ErrorDetailsInvalidInput)
	for _, field := range details.Fields {
		if field.Name != "user_data" {
			text += fmt.Sprintf("; %s: %s", field.Name, strings.Join(field.Messages, ", "))
		}
	}
	return text
}

func invalid(format string, args ...any) error {
	return provider.Errorf(provider.Invalid, "hetzner: "+format, args...)
}

func unknown(format string, args ...any) error {
	return provider.Errorf(provider.Unknown, "hetzner: "+format, args...)
}

// ignoreNotFound turns NotFound into success.
func ignoreNotFound(err error) error {
	if provider.KindOf(err) == provider.NotFound {
		return nil
	}
	return err
}

// pathOf returns the path of one item of a collection, such as servers.
func pathOf(collection string, id int64) string { return "/" + collection + "/" + idText(id) }

func idText(id int64) string { return strconv.FormatInt(id, 10) }

// list returns every item of a collection that exists for the whole duration of the call. The items are ordered by ID if the query
// sorts by ID.
//
// It reads page 1 to learn the number of pages, and then reads backwards: for three pages, 1, 3, 2, 1. A concurrent deletion shifts
// items to earlier pages, so reading forwards could skip an item.
func list[T any](ctx context.Context, p *Provider, collection string, query url.Values, id func(T) int64) ([]T, error) {
	items, last, err := fetchPage[T](ctx, p, collection, query, 1)
	if err != nil || last <= 1 {
		return items, err
	}
	found := map[int64]T{}
	for n := last; n > 0; n-- {
		if items, _, err = fetchPage[T](ctx, p, collection, query, n); err != nil {
			return nil, err
		}
		for _, item := range items {
			found[id(item)] = item
		}
	}
	items = nil
	for _, key := range slices.Sorted(maps.Keys(found)) {
		items = append(items, found[key])
	}
	return items, nil
}

// fetchPage returns the items of page n, and the number of the last page.
func fetchPage[T any](ctx context.Context, p *Provider, collection string, query url.Values, n int) (items []T, last int, err error) {
	paged := url.Values{"page": {strconv.Itoa(n)}, "per_page": {strconv.Itoa(pageSize)}}
	maps.Copy(paged, query)
	var answer map[string]json.RawMessage
	meta, err := p.call(ctx, http.MethodGet, "/"+collection+"?"+paged.Encode(), nil, &answer)
	if err != nil {
		return nil, 0, provider.Uncertain(err)
	}
	if err := json.Unmarshal(answer[collection], &items); err != nil || items == nil || meta.Pagination == nil {
		return nil, 0, unknown("the answer is no list of %s: check api.url", collection)
	}
	last = meta.Pagination.LastPage
	inconsistent := n == 1 && last < meta.Pagination.NextPage
	if last > maxPages || inconsistent {
		return nil, 0, unknown("the list of %s claims to end on page %d", collection, last)
	}
	return items, last, nil
}

// listOwned returns the items of a collection that have the cluster's labels and the labels in with. An empty value matches any value.
// identify returns an item's ID and labels.
func listOwned[T any](ctx context.Context, p *Provider, collection string, with labels, identify func(T) (int64, labels)) ([]T, error) {
	wanted := labels{provider.TagCluster: p.cluster, tagRegion: p.region}
	maps.Copy(wanted, with)
	var terms []string
	for _, key := range slices.Sorted(maps.Keys(wanted)) {
		if sanitizeLabel(wanted[key]) != wanted[key] {
			return nil, nil // No item has an invalid label value, and the API could misread it as selector syntax.
		}
		terms = append(terms, strings.TrimSuffix(key+"="+wanted[key], "="))
	}
	query := url.Values{"label_selector": {strings.Join(terms, ",")}, "sort": {"id:asc"}}
	all, err := list(ctx, p, collection, query, func(item T) int64 {
		id, _ := identify(item)
		return id
	})
	return slices.DeleteFunc(all, func(item T) bool {
		_, has := identify(item)
		for key, value := range wanted {
			wrongValue := value != "" && has[key] != value
			if has[key] == "" || wrongValue {
				return true
			}
		}
		return false
	}), err
}
