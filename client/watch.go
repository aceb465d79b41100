package client

import (
	"context"
	"errors"
	"io"
	"iter"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Watch yields the objects that req selects, then a bookmark, and then every change, until ctx ends or an error is yielded. A bookmark
// is a response that marks a position from which the watch can resume.
//
// After its first response, the watch survives any outage. It resumes from the last bookmark on another server, so a change may be
// yielded twice. If it cannot resume, it yields a response with Relist set. The caller must then discard all objects it has received,
// because the existing objects are sent again.
func (c *Client) Watch(ctx context.Context, req *provisionrv1.WatchRequest) iter.Seq2[*provisionrv1.WatchResponse, error] {
	return func(yield func(*provisionrv1.WatchResponse, error) bool) {
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		w := &watch{req: &provisionrv1.WatchRequest{}, yield: yield}
		proto.Merge(w.req, req)
		for {
			used := c.current.Load()
			err := w.readStream(ctx, provisionrv1.NewWatchServiceClient(c.channels[used]))
			if err == nil {
				return
			}
			w.failures++
			closed := c.channels[used].GetState() == connectivity.Shutdown
			mayRetry := w.begun || w.failures < len(c.channels) // Before the first response, each channel is tried only once.
			if isInterruption(err) && !closed && mayRetry {
				err = c.failOver(ctx, used, w.failures)
			}
			if err != nil {
				yield(nil, errs.FromRPC(err))
				return
			}
		}
	}
}

// isInterruption reports whether err means that the server went away, so that the call can continue on another server. That includes
// codes.Canceled, because a server cancels its streams when it shuts down.
func isInterruption(err error) bool {
	return errors.Is(err, io.EOF) || status.Code(err) == codes.Unavailable || status.Code(err) == codes.Canceled
}

// watch is the state that one call of [Client.Watch] keeps across reconnections.
type watch struct {
	// req contains the position to resume from.
	req   *provisionrv1.WatchRequest
	yield func(*provisionrv1.WatchResponse, error) bool
	// begun is set once anything was yielded. partial is set while objects were yielded but no bookmark yet.
	begun, partial bool
	failures       int
}

// readStream yields from one stream until it fails. It returns nil if the caller has stopped.
func (w *watch) readStream(ctx context.Context, service provisionrv1.WatchServiceClient) error {
	// The previous stream broke before its first bookmark, so the listing starts over. Tell the caller to discard what it has.
	if w.partial && !w.deliver(&provisionrv1.WatchResponse{Delta: &provisionrv1.WatchResponse_Relist{Relist: true}}) {
		return nil
	}
	stream, err := service.Watch(ctx, proto.CloneOf(w.req))
	if err != nil {
		return err
	}
	for {
		r, err := stream.Recv()
		if err != nil || !w.deliver(r) {
			return err
		}
	}
}

// deliver updates the resume position and yields r. It reports whether the caller wants more responses.
func (w *watch) deliver(r *provisionrv1.WatchResponse) bool {
	// A Relist response has no bookmark, so it resets the position to zero.
	if v := r.GetBookmark(); v != nil || r.GetRelist() {
		w.req.Incarnation, w.req.Index = v.GetIncarnation(), v.GetIndex()
	}
	w.begun = true
	w.partial = w.req.Index == 0 && !r.GetRelist()
	w.failures = 0
	return w.yield(r, nil)
}
