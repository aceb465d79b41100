//go:build machine

package gce_test

//test:run long

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
)

// TestConformsToLess runs the provider conformance suite against an incomplete implementation of the API. The server lacks the optional
// methods, and ignores filters, page sizes, field masks and request IDs. Its region lists neither zones nor quotas, and its operations
// have no zone and finish at once.
func TestConformsToLess(t *testing.T) {
	h := newHarness(t, gcetest.Config{Pending: 1, Running: 1})
	h.http = &http.Client{Transport: &partialServer{
		next: providertest.InOrder(http.DefaultTransport), rejected: optionalMethods, status: http.StatusNotImplemented,
		ignoredParams: []string{"filter", "maxResults", "fields", "requestId"},
		omittedFields: map[*regexp.Regexp][]string{
			regexp.MustCompile(`/regions/[^/]+$`):           {"quotas", "zones"},
			regexp.MustCompile(`/operations/|^POST|DELETE`): {"zone", "selfLink"},
			regexp.MustCompile(`^GET .*/instances`):         {"zone"},
		},
	}}
	c := h.suiteConfig()
	c.Many = 100
	// Drop the misspelled disk type, which cannot be detected without diskTypes.list.
	c.Typos = c.Typos[:0]
	for _, typo := range h.suiteConfig().Typos {
		if typo.Name != "disk type" {
			c.Typos = append(c.Typos, typo)
		}
	}
	c.Without = map[providertest.Case]string{
		providertest.ResolveQuota: "the region reports no quotas",
		providertest.Pagination:   "the case counts the calls for full pages",
		providertest.LateLaunch:   "only request IDs prevent a late launch from recreating a deleted instance",
	}
	providertest.Run(t, c)
}
