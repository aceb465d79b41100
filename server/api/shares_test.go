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
		c.must(err)
		_, err = stream.Recv()
		return errs.FromRPC(err)
	}
	// One user opens their share of 1,000 watches, over several connections.
	for range 1000 / maxStreams {
		conn := c.dialAs(viewer)
		for range maxStreams {
			c.must(watch(conn))
		}
	}
	if err := watch(c.dialAs(viewer)); !errs.Is(err, errs.Exhausted) {
		t.Errorf("one more watch by the same user with another certificate: got %v, want Exhausted", err)
	}
	c.must(watch(c.dialAs(operator)))
}

func TestOneUserCannotTakeAllCommandsOfAMachine(t *testing.T) {
	c := newCluster(t)
	c.commit(pool("web", 2))
	c.addRunningMachine("web", 1)
	c.addRunningMachine("web", 2)
	end := make(chan struct{})
	c.agents.exec = func(_ context.Context, _ string, send func(*provisionrv1.ExecResponse) error) error {
		defer func() { <-end }()
		return send(&provisionrv1.ExecResponse{})
	}
	start := func(role provisionrv1.Role, machine string, refused bool) grpc.ServerStreamingClient[provisionrv1.ExecResponse] {
		req := &provisionrv1.ExecRequest{Selector: machine, Command: []string{"make"}}
		stream, err := provisionrv1.NewMachineServiceClient(c.dialAs(role)).Exec(t.Context(), req)
		c.must(err)
		if first, err := stream.Recv(); err != nil || strings.Contains(first.GetError(), "too many commands") != refused {
			t.Errorf("%s on %s: got %v and %v, want a refusal: %t", role, machine, first, err, refused)
		}
		return stream
	}
	// The operator reaches the limit on web-1. That affects neither other machines nor other users.
	first := start(operator, "web-1", false)
	for range maxCommandsPerUser - 1 {
		start(operator, "web-1", false)
	}
	start(operator, "web-1", true)
	start(operator, "web-2", false)
	start(admin, "web-1", false)
	// Once the commands have ended, the operator may start another.
	close(end)
	if _, err := first.Recv(); err != io.EOF {
		t.Fatalf("the command ended with %v, want EOF", err)
	}
	start(operator, "web-1", false)
}
