package link

import (
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// AwaitNames, which DNS lookups call for an unknown peer, requests the pool's members and waits for them at most once a minute.
func TestLookupsWaitForNamesOnceAMinuteAtMost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{Link: &Link{}, queue: make(chan *agentv1.AgentMessage, queueSize), awaitingFullState: true}
		// expect calls AwaitNames, and checks how long it blocked and how many requests have been queued in total.
		expect := func(when string, wait time.Duration, requests int) {
			began := time.Now()
			if s.AwaitNames(); time.Since(began) != wait || len(s.queue) != requests {
				t.Errorf("%s: waited %s after %d requests, want %s and %d", when, time.Since(began), len(s.queue), wait, requests)
			}
		}
		expect("without a session", 0, 0)
		s.active.Store(s)
		expect("with a silent server", namesTimeout, 1)
		// Within the same minute, there is neither a new request nor a wait.
		expect("the next time", 0, 1)
		// A minute later it requests again, and the server's update ends the wait after a millisecond.
		time.Sleep(time.Minute)
		time.AfterFunc(time.Millisecond, func() {
			_ = s.handle(t.Context(), &agentv1.ServerMessage{Kind: &agentv1.ServerMessage_Update{}})
		})
		expect("with an answer", time.Millisecond, 2)
	})
}
