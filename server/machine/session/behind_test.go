package session

import (
	"context"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"github.com/provisionr/provisionr/internal/times"
	memberv1 "github.com/provisionr/provisionr/proto/member/v1"
)

// A server whose process was paused declares itself "behind" for a while, so that its agents are not blamed for the silence. Each case
// lists how late the server's own heartbeats are, and how long it must then stay behind. That is as long as the delay lasted, between
// minRecovery and maxRecovery. Short pauses count only if they take more than half of the time.
func TestPausesPutAServerBehind(t *testing.T) {
	for name, tt := range map[string]struct {
		pauses    []time.Duration
		behindFor time.Duration
	}{
		"busy":            {slices.Repeat([]time.Duration{heartbeatInterval / 2}, 100), 0},
		"rare hiccups":    {slices.Repeat([]time.Duration{3 * time.Second, 0, 0, 0}, 100), 0},
		"briefly frozen":  {[]time.Duration{6 * time.Second}, minRecovery},
		"frozen":          {[]time.Duration{time.Minute}, time.Minute},
		"frozen for long": {[]time.Duration{time.Hour}, maxRecovery},
		"throttled":       {slices.Repeat([]time.Duration{2 * time.Second}, 100), maxRecovery},
	} {
		var d delayTracker
		now := time.Unix(1e9, 0)
		for _, pause := range tt.pauses {
			d.recordHeartbeat(now)
			now = now.Add(heartbeatInterval + pause)
		}
		thawed := now
		// The first call of behind comes before the first heartbeat after the pause.
		for ; d.behind(now) != "" && now.Sub(thawed) < time.Hour; now = now.Add(heartbeatInterval) {
			d.recordHeartbeat(now)
		}
		if got := now.Sub(thawed); got != tt.behindFor {
			t.Errorf("%s: behind for %s, want %s", name, got, tt.behindFor)
		}
	}
}

func TestQueuedHandshakesPutAServerBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var h Hub
		full := &handshakeLimiter{semaphore: make(chan struct{}), waited: h.HandshakeWaited}
		if _, _, err := full.ServerHandshake(nil); err == nil || h.Behind() == "" {
			t.Errorf("got error %v and behind %q, want both", err, h.Behind())
		}
	})
}

// A second connection from another address just after a message normally indicates a cloned machine. But an overloaded server may have
// read that message late, so it must not draw that conclusion.
func TestMessageThatWasReadLateShowsNoClone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, old, _ := sessionAtFollower(t)
		f.hub.HandshakeWaited(time.Minute)
		old.last.Store(time.Now().UnixNano())
		rebooted := &session{machine: old.machine, boot: "new", address: "new", out: newOutbox(nil), end: func(error) {}}
		if f.hub.addSession(rebooted, time.Now()) {
			t.Error("a machine that came back with another address is taken for a clone")
		}
	})
}

// A probe that returns long after its timeout shows that the server itself was paused, so it is retried once.
func TestPortIsTriedAgainAfterAPause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for took, want := range map[time.Duration]int{reachTimeout: 1, 2 * reachTimeout: 2} {
			attempts := 0
			h := Hub{cfg: Config{Dial: func(context.Context, string, string) (net.Conn, error) {
				attempts++
				time.Sleep(took)
				return nil, context.DeadlineExceeded
			}}}
			if h.probeFromServer(t.Context(), "127.0.0.1", []uint32{22}); attempts != want {
				t.Errorf("%d attempts after a timeout that took %s, want %d", attempts, took, want)
			}
		}
	})
}

// fakeMember is another server, which answers polls after a delay and has the session of machine "m".
type fakeMember struct {
	takes  time.Duration
	behind bool
}

func (p fakeMember) Conn(context.Context, string) (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///s2", grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithUnaryInterceptor(p.answer))
}

func (p fakeMember) answer(ctx context.Context, _ string, _, reply any, conn *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	defer conn.Close()
	times.Sleep(ctx, p.takes)
	r := reply.(*memberv1.SessionsResponse)
	r.Revision, r.Machines, r.Behind = 1, []string{"m"}, p.behind
	return ctx.Err()
}

// A Router polls another server for its agents. If that server answers late or reports overload, its agents still count as connected,
// but the list is marked incomplete. If it never answers, they do not count.
func TestSlowMemberKeepsItsAgents(t *testing.T) {
	type view struct{ connected, complete, behind bool }
	for member, want := range map[fakeMember]view{
		{takes: 3 * time.Second}:  {connected: true, complete: true},
		{takes: 20 * time.Second}: {connected: true, behind: true},
		{behind: true}:            {connected: true, behind: true},
		{takes: time.Hour}:        {},
	} {
		synctest.Test(t, func(t *testing.T) {
			r, err := NewRouter(RouterConfig{Self: "s1", Local: &Hub{}, Conns: member, Members: func() []string { return []string{"s1", "s2"} }})
			if err != nil {
				t.Fatal(err)
			}
			go r.Run(t.Context())
			time.Sleep(43 * time.Second)
			machines, complete := r.Connected()
			if got := (view{machines["m"], complete, r.Behind()}); got != want {
				t.Errorf("with member %+v: got %+v, want %+v", member, got, want)
			}
		})
	}
}
