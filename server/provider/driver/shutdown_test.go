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
	// Times are in seconds. Off is polled at 0, 1, 3, 5 and so on. Ask fails with askErr until askFailsUntil, and the machine powers
	// off at offAt. A power cut is recognised by its warning in the log.
	for name, c := range map[string]struct {
		askErr, wantErr                         provider.ErrorKind
		askFailsUntil, offAt, timeout, wantTime time.Duration
		wantPowerCut                            bool
	}{
		"obeys":           {offAt: 9, wantTime: 9},
		"ignores":         {offAt: never, wantTime: 61, wantPowerCut: true},
		"short call":      {offAt: never, timeout: 30, wantTime: 21, wantPowerCut: true},
		"busy at first":   {askErr: provider.Unknown, askFailsUntil: 21, offAt: 75, wantTime: 75},
		"always busy":     {askErr: provider.Unknown, askFailsUntil: never, offAt: never, wantTime: 61, wantPowerCut: true},
		"asked before":    {askErr: provider.Unknown, askFailsUntil: never, offAt: 9, wantTime: 9},
		"not permitted":   {askErr: provider.Unauthorized, askFailsUntil: never, offAt: never, wantPowerCut: true},
		"throttled":       {askErr: provider.RateLimited, askFailsUntil: never, offAt: never, wantErr: provider.RateLimited},
		"call is cut off": {offAt: never, timeout: -1, wantErr: provider.Unknown},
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
					if now() < c.askFailsUntil {
						return provider.Errorf(c.askErr, "no")
					}
					return nil
				},
				Off: func() (bool, error) { return now() >= c.offAt, nil },
			}.ShutDown(ctx)
			if provider.KindOf(err) != c.wantErr || now() != c.wantTime || (log.Len() > 0) != c.wantPowerCut {
				t.Errorf("%s: got %v after %d s with the log %q; want error kind %q after %d s, power cut: %t",
					name, err, now(), &log, c.wantErr, c.wantTime, c.wantPowerCut)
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
				t.Errorf("got %v after %s, want an Unknown error that names the pending work within 2 minutes", err, time.Since(began))
			}
		}
	})
}
