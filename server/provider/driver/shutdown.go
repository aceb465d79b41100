package driver

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Guest is a running machine with disks that outlive it, at a provider whose deletion cuts the power.
type Guest struct {
	Machine string
	// Ask presses the power button. Invalid and Unauthorized mean that asking again is useless.
	Ask func() error
	// Off reports whether the machine has powered off or is gone.
	Off func() (bool, error)
	// Poll is the first pause between two looks. Later ones are twice as long.
	Poll time.Duration
	// Grace defaults to provider.ShutdownGrace.
	Grace time.Duration
	// Log defaults to slog.Default.
	Log *slog.Logger
}

// ShutDown returns nil when the machine may be deleted: it is off, it cannot be asked, or its time is up. It fails only if ctx ends or the
// cloud limits the rate of calls.
func (g Guest) ShutDown(ctx context.Context) error {
	asked, until := false, g.deadline(ctx)
	return provider.Await(ctx, g.Poll, 2*g.Poll, func() (bool, error) {
		var refusal error
		if !asked {
			if refusal = g.Ask(); refusal == nil {
				asked, until = true, g.deadline(ctx)
			}
		}
		// A request that failed may have arrived, or an earlier call's may be at work.
		off, err := g.Off()
		kind := provider.KindOf(refusal)
		switch {
		case off && err == nil:
			return true, nil
		case kind == provider.RateLimited:
			return false, refusal
		case ctx.Err() != nil:
			return false, nil
		case kind == provider.Invalid, kind == provider.Unauthorized, !time.Now().Before(until):
			cmp.Or(g.Log, slog.Default()).WarnContext(ctx, "cutting the power of a machine with kept disks, which did not shut down",
				"machine", g.Machine, "error", cmp.Or(refusal, err))
			return true, nil
		}
		return false, nil
	})
}

// deadline returns the end of a grace that begins now. It leaves a third of the call's time for the deletion.
func (g Guest) deadline(ctx context.Context) time.Time {
	grace := cmp.Or(g.Grace, provider.ShutdownGrace)
	if end, ok := ctx.Deadline(); ok {
		grace = min(grace, time.Until(end)*2/3)
	}
	return time.Now().Add(grace)
}
