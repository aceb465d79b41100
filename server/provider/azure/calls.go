package azure

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// The API versions that are passed to Provider.get. They are not newer than the SDK's.
	computeAPI, galleryAPI, networkAPI = "2024-11-01", "2024-03-03", "2025-03-01"
	// maxPages is the most pages that listAllPages reads.
	maxPages = 2000
	// Polling backs off from firstPoll to slowestPoll, which stays within Azure's rate limit for reads of one VM.
	firstPoll, slowestPoll = time.Second, 6 * time.Second
)

// deref returns *p, or the zero value if p is nil. Any field of an SDK response may be nil.
func deref[T any](p *T) (v T) {
	if p != nil {
		return *p
	}
	return v
}

// optional returns a pointer to v, or nil for the zero value.
func optional[T comparable](v T) *T {
	var zero T
	if v == zero {
		return nil
	}
	return &v
}

// derefAll applies deref to each element of list.
func derefAll[T any](list []*T) (all []T) {
	for _, item := range list {
		all = append(all, deref(item))
	}
	return all
}

// listAllPages returns the items of all pages, never a partial list. items extracts them from a page, and what names them in errors.
func listAllPages[P, T any](ctx context.Context, what string, pager *runtime.Pager[P], items func(P) []*T) (all []T, err error) {
	for n := 0; pager.More(); n++ {
		if n == maxPages {
			return nil, provider.Errorf(provider.Unknown, "azure: cannot list %s: there are more than %d pages", what, maxPages)
		}
		page, err := pager.NextPage(ctx)
		if err != nil {
			return nil, classify("list "+what, err)
		}
		// Even an empty page contains a list. A response without a list is malformed, and must not be taken to mean that nothing
		// exists.
		if items(page) == nil {
			return nil, provider.Errorf(provider.Unknown, "azure: cannot list %s: the answer has no list", what)
		}
		all = append(all, derefAll(items(page))...)
	}
	return all, nil
}

// awaitResult waits for a long-running operation and returns its result. poller and err are the results of the SDK's Begin method that
// started the operation. what describes the operation in errors.
func awaitResult[T any](ctx context.Context, what string, poller *runtime.Poller[T], err error) (result T, _ error) {
	if err != nil {
		return result, classify(what, err)
	}
	err = provider.Await(ctx, firstPoll, slowestPoll, func() (bool, error) {
		_, err := poller.Poll(ctx)
		return poller.Done(), err
	})
	if err != nil {
		return result, provider.Uncertain(classify(what, err))
	}
	result, err = poller.Result(ctx)
	return result, classify(what, err)
}

// get reads the resource with the given ID and decodes its JSON into the value that into points to. It is used for resources that may
// be in another subscription, or that the SDK's clients do not fully support.
func (p *Provider) get(ctx context.Context, what, id, version string, into any) error {
	at := url.URL{Path: id, RawQuery: "api-version=" + version}
	request, err := runtime.NewRequest(ctx, http.MethodGet, p.arm.Endpoint()+at.String())
	if err != nil {
		return invalid("cannot read %s: %w", what, err)
	}
	response, err := p.arm.Pipeline().Do(request)
	switch {
	case err != nil:
	case response.StatusCode != http.StatusOK:
		err = runtime.NewResponseError(response)
	default:
		err = runtime.UnmarshalAsJSON(response, into)
	}
	return classify("read "+what, err)
}
