package aws

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/provisionr/provisionr/e2e/support/ec2test"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// TestAccount checks that Account includes the host only for a third-party endpoint, and that a second call is served from the cache.
func TestAccount(t *testing.T) {
	c := startFakeEC2(t, ec2test.Config{Account: "210987654321"})
	for want, endpoint := range map[string]string{
		"210987654321/eu-central-1":                                         "",
		"210987654321/eu-central-1@" + strings.TrimPrefix(c.url, "http://"): c.url,
	} {
		p := c.provider(t, "c1", func(config *Config) { config.Spec.Ec2 = &provisionrv1.Endpoint{Url: endpoint} })
		var calls atomic.Int32
		c.mu.Lock()
		c.onCall = func() { calls.Add(1) }
		c.mu.Unlock()
		for range 2 {
			if got, err := p.Account(t.Context()); got != want || err != nil {
				t.Errorf("got %q, %v; want %q", got, err, want)
			}
		}
		if calls.Load() != 1 {
			t.Errorf("%d API calls, want 1", calls.Load())
		}
	}
}
