package driver

import (
	"context"
	"time"

	"github.com/provisionr/provisionr/server/provider"
)

// Await is [provider.Await] with a limit. look returns what is still pending, such as "disk 1 is attaching", or "" when nothing is. If the
// time runs out, the error is Unknown and says what that was.
func Await(ctx context.Context, first, longest, limit time.Duration, look func() (pending string, err error)) error {
	var pending string
	var failure error
	began := time.Now()
	cutOff := provider.Await(ctx, first, longest, func() (bool, error) {
		pending, failure = look()
		return failure != nil || pending == "" || time.Since(began) > limit, nil
	})
	switch {
	case cutOff != nil:
		return provider.Errorf(provider.Unknown, "%s: the call was cut off: %w", pending, ctx.Err())
	case failure == nil && pending != "":
		return provider.Errorf(provider.Unknown, "timed out: %s", pending)
	}
	return failure
}
