package link

import (
	"context"
	"sync"
	"time"

	"github.com/provisionr/provisionr/internal/machine/roster"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// namesTimeout is how long lookups wait for the server's members. It is less than the time for which the relay waits for the agent.
const namesTimeout = 200 * time.Millisecond

// namesRequest is a session's latest request for the members that it lacks.
type namesRequest struct {
	mu sync.Mutex
	at time.Time
	// done is closed by finish, or after namesTimeout.
	done   <-chan struct{}
	finish context.CancelFunc
}

// AwaitNames returns once [Config.Desired] has been given the members that waited for the server's next batch. The server then sends
// each change for a while, so at most one request in a minute is made and waited for. Without a session, it returns at once.
func (l *Link) AwaitNames() {
	if s := l.active.Load(); s != nil {
		<-s.requestNames()
	}
}

func (s *session) requestNames() <-chan struct{} {
	r := &s.names
	r.mu.Lock()
	defer r.mu.Unlock()
	if time.Since(r.at) >= roster.FollowFor/2 {
		ctx, cancel := context.WithTimeout(context.Background(), namesTimeout)
		r.at, r.done, r.finish = time.Now(), ctx.Done(), cancel
		// An empty Want asks for an update. If the queue stays full, the stub asks the servers' DNS instead.
		_ = s.enqueue(ctx, &agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Want{Want: &agentv1.Want{}}})
	}
	return r.done
}

// answered ends the wait, if there is one.
func (r *namesRequest) answered() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.finish != nil {
		r.finish()
	}
}
