package driver

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Guest describes how to shut a running machine down cleanly before it is deleted. It is for machines whose disks outlive them, in
// clouds where deletion cuts the power and would lose unflushed writes.
type Guest struct {
	Machine string
	// Ask requests a shutdown, like pressing the power button. It is not retried after an Invalid or Unauthorized error.
	Ask func() error
	// Off reports whether the machine has powered off or is gone.
	Off func() (bool, error)
	// Poll is the pause after the first call of Off. Later pauses are twice as long.
	Poll time.Duration
	// Grace is how long to wait for the shutdown. It defaults to provider.ShutdownGrace.
	Grace time.Duration
	// Log defaults to slog.Default.
	Log *slog.Logger
}

// ShutDown requests a shutdown and waits for it. It returns nil when the machine may be deleted: it is off, the request is permanently
// rejected, or the grace period is over. It fails only if ctx ends or the request is rate-limited.
func (g Guest) ShutDown(ctx context.Context) error {
	asked, until := false, g.deadline(ctx)
	return provider.Await(ctx, g.Poll, 2*g.Poll, func() (bool, error) {
		var askErr error
		if !asked {
			if askErr = g.Ask(); askErr == nil {
				asked, until = true, g.deadline(ctx)
			}
		}
		// Check even if Ask failed: the request may still have arrived, or an earlier call may have started the shutdown.
		off, err := g.Off()
		kind := provider.KindOf(askErr)
		switch {
		case off && err == nil:
			return true, nil
		case kind == provider.RateLimited:
			return false, askErr
		case ctx.Err() != nil:
			return false, nil
		case kind == provider.Invalid, kind == provider.Unauthorized, !time.Now().Before(until):
			cmp.Or(g.Log, slog.Default()).WarnContext(ctx, "cutting the power of a machine with kept disks, which did not shut down",
				"machine", g.Machine, "error", cmp.Or(askErr, err))
			return true, nil
		}
		return false, nil
	})
}

// deadline returns the end of a grace period that begins now. It leaves at least a third of ctx's remaining time for the deletion.
func (g Guest) deadline(ctx context.Context) time.Time {
	grace := cmp.Or(g.Grace, provider.ShutdownGrace)
	if end, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(end)*2/3)
	}
	return time.Now().Add(grace)
}
