package link

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

// After many failed attempts the backoff is a minute. If the servers are merely unreachable, the delay is limited to half of the outage
// so far, so that the agent returns quickly after a short outage. Jitter subtracts up to half of the limit.
func TestReconnectDelayFollowsTheOutage(t *testing.T) {
	for _, tt := range []struct {
		kind          errs.Kind
		outage, limit time.Duration
	}{
		{kind: errs.Unavailable, outage: 0, limit: 2 * time.Second}, // the lowest limit
		{kind: errs.Timeout, outage: 10 * time.Second, limit: 5 * time.Second},
		{kind: errs.Unavailable, outage: time.Hour, limit: time.Minute},
		{kind: errs.Unauthenticated, outage: 10 * time.Second, limit: time.Minute}, // A refusal gets the full backoff.
	} {
		if d := reconnectDelay(20, tt.outage, errs.New(tt.kind, "no session")); d < tt.limit/2 || d > tt.limit {
			t.Errorf("%s for %s: waits %s, want %s to %s", tt.kind, tt.outage, d, tt.limit/2, tt.limit)
		}
	}
}
