package client

import (
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

const (
	reached  = provisionrv1.WaitResult_WAIT_RESULT_REACHED
	timedOut = provisionrv1.WaitResult_WAIT_RESULT_TIMED_OUT
)

func TestWaitContinuesWithTheSameChangeOnAnotherServer(t *testing.T) {
	// The first server answers the initial call, which identifies the change, and fails all later calls.
	stopping := func(_ any, stream grpc.ServerStream) error {
		var req provisionrv1.WaitRequest
		if _ = stream.RecvMsg(&req); req.Timeout != nil || req.Uid != "" {
			return errs.New(errs.Canceled, "stopping")
		}
		return stream.SendMsg(&provisionrv1.WaitResponse{Result: timedOut, Uid: "u", Generation: 7})
	}
	// The second server echoes the UID and generation that the client asks for.
	healthy := func(_ any, stream grpc.ServerStream) error {
		var req provisionrv1.WaitRequest
		_ = stream.RecvMsg(&req)
		return stream.SendMsg(&provisionrv1.WaitResponse{Result: reached, Uid: req.Uid, Generation: req.Generation})
	}
	c := connect(t, stopping, healthy)
	c.current.Store(2) // This channel omits the healthy server, which could otherwise connect first.
	got, err := c.Wait(t.Context(), &provisionrv1.WaitRequest{Pool: "web"})
	if want := (&provisionrv1.WaitResponse{Result: reached, Uid: "u", Generation: 7}); !proto.Equal(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}
