//go:build long

package gce_test

import (
	"net/http"
	"regexp"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/gcetest"
	"github.com/provisionr/provisionr/e2e/support/providertest"
)

// TestConformsToLess runs the suite against a server without the optional methods, that heeds no filter, no size of pages, no
// choice of fields and no request id, whose region tells neither zones nor quotas and whose operations are of no zone and
// done at once.
func TestConformsToLess(t *testing.T) {
	h := newHarness(t, gcetest.Config{Pending: 1, Running: 1})
	h.http = &http.Client{Transport: &maimed{
		next: providertest.InOrder(http.DefaultTransport), lacks: optional, status: http.StatusNotImplemented,
		ignores: []string{"filter", "maxResults", "fields", "requestId"},
		edits: map[*regexp.Regexp][]string{
			regexp.MustCompile(`/regions/[^/]+$`):           {"quotas", "zones"},
			regexp.MustCompile(`/operations/|^POST|DELETE`): {"zone", "selfLink"},
			regexp.MustCompile(`^GET .*/instances`):         {"zone"},
		},
	}}
	c := h.suite()
	c.Many = 100
	c.Typos = c.Typos[:0]
	for _, typo := range h.suite().Typos {
		if typo.Name != "disk type" {
			c.Typos = append(c.Typos, typo)
		}
	}
	c.Without = map[providertest.Case]string{
		providertest.ResolveQuota: "the region tells no quotas",
		providertest.Pagination:   "the case counts the calls for full pages",
		providertest.LateLaunch:   "nothing but request ids remembers what is gone",
	}
	providertest.Run(t, c)
}
