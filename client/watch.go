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

// Watch yields the selected objects, a bookmark, and then every change, until ctx ends or an error is yielded.
//
// Once it has begun, it outlasts any outage: it resumes from its last bookmark on another server, and may repeat a change. If it
// cannot resume, it yields a relist: forget all objects, because those that exist are sent again.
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
			if interrupted(err) && c.channels[used].GetState() != connectivity.Shutdown && (w.begun || w.failures < len(c.channels)) {
				err = c.failOver(ctx, used, w.failures)
			}
			if err != nil {
				yield(nil, errs.FromRPC(err))
				return
			}
		}
	}
}

// interrupted reports whether another server may continue a stream. A server that shuts down cancels its streams.
func interrupted(err error) bool {
	return errors.Is(err, io.EOF) || status.Code(err) == codes.Unavailable || status.Code(err) == codes.Canceled
}

type watch struct {
	// req holds the position to resume from.
	req   *provisionrv1.WatchRequest
	yield func(*provisionrv1.WatchResponse, error) bool
	// begun is set once anything was yielded. partial is set while objects were yielded but no bookmark yet.
	begun, partial bool
	failures       int
}

// readStream yields from one stream until it fails. It returns nil if the caller has stopped.
func (w *watch) readStream(ctx context.Context, service provisionrv1.WatchServiceClient) error {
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

func (w *watch) deliver(r *provisionrv1.WatchResponse) bool {
	if v := r.GetBookmark(); v != nil || r.GetRelist() {
		w.req.Incarnation, w.req.Index = v.GetIncarnation(), v.GetIndex()
	}
	w.begun, w.partial, w.failures = true, w.req.Index == 0 && !r.GetRelist(), 0
	return w.yield(r, nil)
}
