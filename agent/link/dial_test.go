package link

import (
	"testing"
	"time"

	"github.com/provisionr/provisionr/internal/errs"
)

func TestReconnectDelayFollowsTheOutage(t *testing.T) {
	for _, tt := range []struct {
		kind          errs.Kind
		outage, limit time.Duration
	}{
		{errs.Unavailable, 0, 2 * time.Second},
		{errs.Timeout, 10 * time.Second, 5 * time.Second},
		{errs.Unavailable, time.Hour, time.Minute},
		{errs.Unauthenticated, 10 * time.Second, time.Minute},
	} {
		if d := reconnectDelay(20, tt.outage, errs.New(tt.kind, "no session")); d < tt.limit/2 || d > tt.limit {
			t.Errorf("%s for %s: waits %s, want %s to %s", tt.kind, tt.outage, d, tt.limit/2, tt.limit)
		}
	}
}
