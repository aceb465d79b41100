//go:build openstack

package openstack

import (
	"bytes"
	"io"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/providertest"
)

// faultyTransport is an HTTP transport between the provider and a real cloud. It counts requests, and injects server errors, throttling
// and lost responses.
type faultyTransport struct {
	mu       sync.Mutex
	calls    uint64
	watch    func()          // called before each request
	skip     int             // requests to let through before failing
	fail     int             // requests to fail with a 500; negative means all
	throttle int             // requests to reject with a 429
	after    time.Duration   // the Retry-After of a 429
	lose     providertest.Op // the operation whose next response is dropped
}

func (w *faultyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	w.mu.Lock()
	w.calls++
	watch, status := w.watch, 0
	switch {
	case w.throttle > 0:
		w.throttle--
		status = http.StatusTooManyRequests
	case w.fail != 0 && w.skip > 0:
		w.skip--
	case w.fail != 0:
		w.fail = max(w.fail-1, -1)
		status = http.StatusInternalServerError
	}
	after := w.after
	w.mu.Unlock()
	if watch != nil {
		watch()
	}
	if err := r.Context().Err(); err != nil {
		return nil, err
	}
	if status != 0 {
		return errorResponse(r, status, after), nil
	}
	response, err := http.DefaultTransport.RoundTrip(r)
	if err == nil && w.shouldDropResponse(r) {
		_ = response.Body.Close()
		return nil, io.ErrUnexpectedEOF
	}
	return response, err
}

func errorResponse(r *http.Request, status int, after time.Duration) *http.Response {
	response := &http.Response{
		StatusCode: status, Status: strconv.Itoa(status) + " " + http.StatusText(status), Proto: "HTTP/1.1", ProtoMajor: 1, ProtoMinor: 1,
		Header: http.Header{}, Body: io.NopCloser(bytes.NewReader([]byte(`{"fault": {"code": 0, "message": "made up by the test"}}`))), Request: r,
	}
	if status == http.StatusTooManyRequests {
		response.Header.Set("Retry-After", strconv.Itoa(int((after+time.Second-1)/time.Second)))
	}
	return response
}

// shouldDropResponse reports whether r is the operation in w.lose, and if so clears w.lose.
func (w *faultyTransport) shouldDropResponse(r *http.Request) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	path := strings.TrimSuffix(r.URL.Path, "/")
	var matches bool
	switch w.lose {
	case providertest.LaunchOp:
		matches = r.Method == http.MethodPost && strings.HasSuffix(path, "/servers")
	case providertest.TerminateOp:
		matches = r.Method == http.MethodDelete && strings.Contains(path, "/servers/")
	case providertest.FirewallOp:
		matches = r.Method == http.MethodPost && strings.Contains(path, "/security-group")
	}
	if matches {
		w.lose = ""
	}
	return matches
}

// set calls f with the mutex held, and clears all faults when the test ends.
func (w *faultyTransport) set(t *testing.T, f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	t.Cleanup(func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.skip, w.fail, w.throttle, w.lose, w.watch = 0, 0, 0, "", nil
	})
}

// addControls sets the conformance suite's hooks for the faults that this transport can inject.
func (w *faultyTransport) addControls(c *providertest.Controls) {
	c.Throttle = func(t *testing.T, calls int, after time.Duration) {
		w.set(t, func() { w.throttle, w.after = calls, after })
	}
	c.LoseResponse = func(t *testing.T, op providertest.Op) { w.set(t, func() { w.lose = op }) }
	c.Fail = func(t *testing.T, skip, calls int) { w.set(t, func() { w.skip, w.fail = skip, calls }) }
	c.Watch = func(t *testing.T, f func()) func() {
		w.set(t, func() { w.watch = f })
		return func() {
			w.mu.Lock()
			defer w.mu.Unlock()
			w.watch = nil
		}
	}
	c.Calls = func() uint64 {
		w.mu.Lock()
		defer w.mu.Unlock()
		return w.calls
	}
}
