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

// maxWaitCall limits each Pools.Wait call within a longer wait, so that proxies do not close the connection as idle.
const maxWaitCall = 30 * time.Second

// Wait blocks until a change to a pool is complete, the change can no longer complete, or the request's timeout expires. None of these
// is an error, so check the response's Result: only WAIT_RESULT_REACHED means success.
//
// Unlike Pools.Wait, it accepts a timeout of any length. With no timeout it waits until ctx ends, and with a timeout of 0 it returns
// the current result immediately. If a server fails, Wait continues on another server. It returns an error for an outage only if the
// outage outlasts the timeout.
func (c *Client) Wait(ctx context.Context, req *provisionrv1.WaitRequest) (*provisionrv1.WaitResponse, error) {
	began, limit := time.Now(), time.Duration(math.MaxInt64)
	if req.GetTimeout() != nil {
		limit = req.GetTimeout().AsDuration()
	}
	// The first call has no timeout, so the server responds immediately. Later calls repeat the pool UID and generation from that
	// response, so that they wait for the same change even on another server.
	next := &provisionrv1.WaitRequest{}
	proto.Merge(next, req)
	next.Timeout = nil
	for failures := 0; ; {
		channelIndex := c.current.Load()
		resp, err := c.Pools.Wait(ctx, next)
		left := limit - time.Since(began)
		finished := err == nil && resp.GetResult() != provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT
		switch {
		case finished, left <= 0:
			return resp, err
		case err == nil:
			next.Uid, next.Generation, next.Started = resp.GetUid(), resp.GetGeneration(), resp.GetStarted()
			next.Timeout = durationpb.New(min(left, maxWaitCall))
			failures = 0
		case ctx.Err() != nil:
			return nil, errs.FromRPC(status.FromContextError(ctx.Err()).Err())
		case !isInterruption(err) && !errs.Is(err, errs.Timeout), c.channels[channelIndex].GetState() == connectivity.Shutdown:
			return nil, err
		default:
			next.Timeout = nil
			failures++
			if err := c.failOver(ctx, channelIndex, failures); err != nil {
				return nil, errs.FromRPC(err)
			}
		}
	}
}
