package driver

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Await calls poll until nothing is pending, poll fails, or limit has passed. The pause between calls starts at first and doubles up to
// longest. poll returns a description of the pending work, such as "disk 1 is attaching", or "" when the work is done. If the time runs
// out or ctx ends, Await returns an Unknown error with the last description.
func Await(ctx context.Context, first, longest, limit time.Duration, poll func() (pending string, err error)) error {
	var pending string
	var failure error
	began := time.Now()
	ctxErr := provider.Await(ctx, first, longest, func() (bool, error) {
		pending, failure = poll()
		return failure != nil || pending == "" || time.Since(began) > limit, nil
	})
	switch {
	case ctxErr != nil:
		return provider.Errorf(provider.Unknown, "%s: the call was cut off: %w", pending, ctx.Err())
	case failure == nil && pending != "":
		return provider.Errorf(provider.Unknown, "timed out: %s", pending)
	}
	return failure
}
