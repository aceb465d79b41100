package api

import (
	"context"
	"io"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/provisionr/provisionr/internal/errs"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestOneUserCannotTakeAllWatches(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 1))
	watch := func(conn *grpc.ClientConn) error {
		stream, err := provisionrv1.NewEventServiceClient(conn).WatchEvents(t.Context(), &provisionrv1.ListEventsRequest{Limit: 1})
		c.ok(err)
		_, err = stream.Recv()
		return errs.FromRPC(err)
	}
	for range 1000 / maxStreams {
		conn := c.as(viewer)
		for range maxStreams {
			c.ok(watch(conn))
		}
	}
	if err := watch(c.as(viewer)); !errs.Is(err, errs.Exhausted) {
		t.Errorf("a further watch, with another certificate: %v", err)
	}
	c.ok(watch(c.as(operator)))
}

func TestOneUserCannotTakeAllCommandsOfAMachine(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 2))
	c.running("web", 1)
	c.running("web", 2)
	end := make(chan struct{})
	c.agents.exec = func(_ context.Context, _ string, send func(*provisionrv1.ExecResponse) error) error {
		defer func() { <-end }()
		return send(&provisionrv1.ExecResponse{})
	}
	start := func(role provisionrv1.Role, machine string, refused bool) grpc.ServerStreamingClient[provisionrv1.ExecResponse] {
		req := &provisionrv1.ExecRequest{Selector: machine, Command: []string{"make"}}
		stream, err := provisionrv1.NewMachineServiceClient(c.as(role)).Exec(t.Context(), req)
		c.ok(err)
		if first, err := stream.Recv(); err != nil || strings.Contains(first.GetError(), "too many commands") != refused {
			t.Errorf("%s on %s: got %v and %v, want a refusal: %t", role, machine, first, err, refused)
		}
		return stream
	}
	first := start(operator, "web-1", false)
	for range maxOwnCommands - 1 {
		start(operator, "web-1", false)
	}
	start(operator, "web-1", true)
	start(operator, "web-2", false)
	start(admin, "web-1", false)
	close(end)
	if _, err := first.Recv(); err != io.EOF {
		t.Fatal(err)
	}
	start(operator, "web-1", false)
}
