package openstack

import (
	"cmp"
	"net/http"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	// callTimeout bounds one call. Proxies in front of Nova commonly give up after 60 s.
	callTimeout = 60 * time.Second
	// defaultBackoff is the pause after a rate-limit error without Retry-After.
	defaultBackoff = 5 * time.Second
)

// limited waits for the limiter before every call, so that no code can forget to.
type limited struct {
	base    http.RoundTripper
	limiter *provider.Limiter
}

func (l limited) RoundTrip(r *http.Request) (*http.Response, error) {
	if err := l.limiter.Wait(r.Context(), ""); err != nil {
		if r.Body != nil {
			_ = r.Body.Close() // required of a RoundTripper
		}
		return nil, err
	}
	response, err := l.base.RoundTrip(r)
	if err == nil && (response.StatusCode == http.StatusTooManyRequests || response.StatusCode == 498) {
		l.limiter.Throttled(cmp.Or(retryAfter(response.Header), defaultBackoff))
	}
	return response, err
}
