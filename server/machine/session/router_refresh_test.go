package session

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/times"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

const roundTrip = 10 * time.Millisecond

// otherServer is a member that can gain the session of machine "m", hang or go down.
type otherServer struct {
	hasAgent, hangs, isDown atomic.Bool
	polls                   atomic.Uint64
}

func (s *otherServer) answer(ctx context.Context, _ string, _, reply any, conn *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	defer conn.Close()
	if r, ok := reply.(*memberv1.SessionsResponse); ok {
		if r.Revision = s.polls.Add(1); s.hasAgent.Load() {
			r.Machines = []string{"m"}
		}
	}
	if s.hangs.Load() {
		<-ctx.Done()
	}
	times.Sleep(ctx, roundTrip)
	return ctx.Err()
}

type otherServers map[string]*otherServer

func (o otherServers) Conn(_ context.Context, name string) (*grpc.ClientConn, error) {
	if o[name].isDown.Load() {
		return nil, errors.New("connection refused")
	}
	return grpc.NewClient("passthrough:///"+name, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(o[name].answer))
}

// runRouter returns the router of s1, halfway through its second poll of the two other servers.
func runRouter(t *testing.T) (r *Router, s2, s3 *otherServer) {
	others := otherServers{"s2": {}, "s3": {}}
	r, err := NewRouter(RouterConfig{Self: "s1", Local: &Hub{}, Conns: others, Members: func() []string { return []string{"s1", "s2", "s3"} }})
	if err != nil {
		t.Fatal(err)
	}
	go r.Run(t.Context())
	time.Sleep(time.Second + roundTrip/2)
	return r, others["s2"], others["s3"]
}

func TestRequestReachesAnAgentThatConnectedSinceTheLastPoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, s2, _ := runRouter(t)
		s2.hasAgent.Store(true)
		if err := r.Verify(t.Context(), "m"); err != nil {
			t.Error(err)
		}
	})
}

func TestRequestsForAbsentAgentsShareOnePoll(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, s2, _ := runRouter(t)
		before, began := s2.polls.Load(), time.Now()
		var requests sync.WaitGroup
		for range 100 {
			requests.Go(func() {
				if err := r.Verify(t.Context(), "m"); !errs.Is(err, errs.Unavailable) {
					t.Errorf("got %v, want kind Unavailable", err)
				}
			})
		}
		requests.Wait()
		if polls, took := s2.polls.Load()-before, time.Since(began); polls != 1 || took > 2*roundTrip {
			t.Errorf("%d polls in %s, want one within %s", polls, took, 2*roundTrip)
		}
	})
}

func TestFailedServerDelaysARefreshOnlyBriefly(t *testing.T) {
	for name, c := range map[string]struct {
		hangs        bool
		since, limit time.Duration
	}{
		"is down":          {false, time.Second, 2 * roundTrip},
		"hangs":            {true, time.Second, time.Second},
		"has hung a while": {true, 10 * time.Second, 2 * roundTrip},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, s2, s3 := runRouter(t)
			s3.hangs.Store(c.hangs)
			s3.isDown.Store(!c.hangs)
			time.Sleep(c.since)
			s2.hasAgent.Store(true)
			before, began := s2.polls.Load(), time.Now()
			r.Refresh(t.Context())
			if polls, took := s2.polls.Load()-before, time.Since(began); !r.HasSession("m") || took > c.limit || polls > 2 {
				t.Errorf("s3 %s: found the agent at s2: %t, after %s and %d polls; want it within %s and 2 polls", name, r.HasSession("m"), took, polls, c.limit)
			}
		})
	}
}
