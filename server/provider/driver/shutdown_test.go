package driver

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Safeguard: A machine with a kept disk gets time to shut down before it is deleted.
func TestShutdownWaitsButNeverBlocksDeletion(t *testing.T) {
	const never = 1000
	// Times are in seconds. Looks are at 0, 1, 3, 5 and so on.
	for name, c := range map[string]struct {
		refusal, fails                   provider.ErrorKind
		refusedFor, offAt, timeout, took time.Duration
		cut                              bool
	}{
		"obeys":           {offAt: 9, took: 9},
		"ignores":         {offAt: never, took: 61, cut: true},
		"short call":      {offAt: never, timeout: 30, took: 21, cut: true},
		"busy at first":   {refusal: provider.Unknown, refusedFor: 21, offAt: 75, took: 75},
		"always busy":     {refusal: provider.Unknown, refusedFor: never, offAt: never, took: 61, cut: true},
		"asked before":    {refusal: provider.Unknown, refusedFor: never, offAt: 9, took: 9},
		"not permitted":   {refusal: provider.Unauthorized, refusedFor: never, offAt: never, cut: true},
		"throttled":       {refusal: provider.RateLimited, refusedFor: never, offAt: never, fails: provider.RateLimited},
		"call is cut off": {offAt: never, timeout: -1, fails: provider.Unknown},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), cmp.Or(c.timeout, 120)*time.Second)
			defer cancel()
			began := time.Now()
			now := func() time.Duration { return time.Since(began) / time.Second }
			var log strings.Builder
			err := Guest{
				Poll: time.Second, Log: slog.New(slog.NewTextHandler(&log, nil)),
				Ask: func() error {
					if now() < c.refusedFor {
						return provider.Errorf(c.refusal, "no")
					}
					return nil
				},
				Off: func() (bool, error) { return now() >= c.offAt, nil },
			}.ShutDown(ctx)
			if provider.KindOf(err) != c.fails || now() != c.took || (log.Len() > 0) != c.cut {
				t.Errorf("%s: got %v after %d s, and the log %q", name, err, now(), &log)
			}
		})
	}
}

func TestAwaitSaysWhatWasPending(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, timeout := range []time.Duration{time.Second, time.Hour} {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			began := time.Now()
			err := Await(ctx, time.Second, time.Second, time.Minute, func() (string, error) { return "attaching", nil })
			cancel()
			if provider.KindOf(err) != provider.Unknown || !strings.Contains(err.Error(), "attaching") || time.Since(began) > 2*time.Minute {
				t.Errorf("got %v after %s", err, time.Since(began))
			}
		}
	})
}
