package auth

import (
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"
	"time"
)

// Each credential has its own rate limit, and failed authentications have a separate limit that does not lock out valid callers.
func TestRateLimits(t *testing.T) {
	d, r, _ := newDoor(t)
	d.callers = newLimiter(1)
	r.addUser("ann", viewer)
	send := func(token string, times, want int) {
		t.Helper()
		for i := range times {
			req, w := httptest.NewRequest(http.MethodGet, "/", nil), httptest.NewRecorder()
			req.Header.Set("Authorization", "Bearer "+token)
			d.Handler(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})).ServeHTTP(w, req)
			if w.Code != want || want == http.StatusTooManyRequests && w.Header().Get("Retry-After") == "" {
				t.Fatalf("request %d: status %d, want %d; %v", i, w.Code, want, w.Header())
			}
		}
	}
	// At one request per second, a token may send a burst of burstSeconds requests.
	busy := r.addToken("busy", "ann", 0, time.Hour)
	send(busy, burstSeconds, http.StatusOK)
	send(busy, 1, http.StatusTooManyRequests)
	// Failed authentications exhaust their own limit. Another valid token from the same address still works.
	send("wrong", burstSeconds*anonymousRateLimit, http.StatusUnauthorized)
	send("wrong", 1, http.StatusTooManyRequests)
	send(r.addToken("other", "ann", 0, time.Hour), 1, http.StatusOK)
	// A second later, the first token may send again.
	d.config.Now = func() time.Time { return now.Add(time.Second) }
	send(busy, 1, http.StatusOK)
}

func TestLimiterIsBounded(t *testing.T) {
	l := newLimiter(1)
	for i := range maxBuckets + 10 {
		if err := l.take(strconv.Itoa(i), now); err != nil || len(l.buckets) > maxBuckets {
			t.Fatalf("%d buckets: %v", len(l.buckets), err)
		}
	}
}
