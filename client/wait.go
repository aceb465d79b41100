package client

import (
	"context"
	"math"
	"time"

	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// maxWaitCall bounds one call of a longer wait, so that no proxy takes the connection for idle.
const maxWaitCall = 30 * time.Second

// Wait returns when a change to a pool is done, when it cannot be done, or when the request's timeout has passed. None of these is an
// error, so check the result: only WAIT_RESULT_REACHED is a success.
//
// Unlike Pools.Wait, it takes a timeout of any length, and without one it waits until ctx ends. A timeout of 0 returns the present
// verdict. It continues on another server if one fails, and reports an outage only if that outlasts the timeout. With servers before
// version 0.5.0, it always waits for the condition Settled, and the response has no conditions.
func (c *Client) Wait(ctx context.Context, req *provisionrv1.WaitRequest) (*provisionrv1.WaitResponse, error) {
	began, limit := time.Now(), time.Duration(math.MaxInt64)
	if req.GetTimeout() != nil {
		limit = req.GetTimeout().AsDuration()
	}
	// The first call returns at once. It tells which pool and generation are meant, so that another server waits for the same ones.
	next := &provisionrv1.WaitRequest{}
	proto.Merge(next, req)
	next.Timeout = nil
	for failures := 0; ; {
		used := c.current.Load()
		verdict, err := c.Pools.Wait(ctx, next)
		if errs.Is(err, errs.Unsupported) {
			verdict, err = c.waitOnOlderServer(ctx, next)
		}
		left := limit - time.Since(began)
		switch {
		case left <= 0, err == nil && verdict.GetResult() != provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT:
			return verdict, err
		case err == nil:
			next.Uid, next.Generation, next.Started = verdict.GetUid(), verdict.GetGeneration(), verdict.GetStarted()
			next.Timeout, failures = durationpb.New(min(left, maxWaitCall)), 0
		case ctx.Err() != nil:
			return nil, errs.FromRPC(status.FromContextError(ctx.Err()).Err())
		case !interrupted(err) && !errs.Is(err, errs.Timeout), c.channels[used].GetState() == connectivity.Shutdown:
			return nil, err
		default:
			next.Timeout, failures = nil, failures+1
			if err := c.failOver(ctx, used, failures); err != nil {
				return nil, errs.FromRPC(err)
			}
		}
	}
}
