package link

import (
	"context"
	"fmt"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// handleRequest passes a server's request to the callback [Config.Ask] in a new goroutine, and queues the answer. It then calls the
// callback's follow-up action, if any, such as a reboot. The semaphore s.asks limits concurrent requests; an excess request gets an
// error as its answer. Requests are cancelled when the session ends.
func (s *session) handleRequest(ctx context.Context, ask *agentv1.Ask) error {
	answer := func(a *agentv1.Answer) error {
		a.Id = ask.GetId()
		return s.enqueue(ctx, &agentv1.AgentMessage{Kind: &agentv1.AgentMessage_Answer{Answer: a}})
	}
	select {
	case s.asks <- struct{}{}:
	default:
		return answer(&agentv1.Answer{Error: fmt.Sprintf("this machine has more than %d concurrent requests", maxAsks)})
	}
	s.tasks.Go(func() {
		defer func() { <-s.asks }()
		a, next := s.Ask(ctx, ask)
		// Sending fails only when the session has ended.
		if answer(a) == nil && next != nil {
			next()
		}
	})
	return nil
}

// refuse is the default of [Config.Ask].
func refuse(context.Context, *agentv1.Ask) (*agentv1.Answer, func()) {
	return &agentv1.Answer{Error: "this agent accepts no requests"}, nil
}
