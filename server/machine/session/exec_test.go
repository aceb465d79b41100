package session

import (
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
	"github.com/provisionr/provisionr/server/cluster/fsm"
)

// Nobody reads a command's output. Once the buffer is full, the session waits for one slowReaderTimeout, not one per message. It then
// cancels the command and ends the output with an error.
func TestUnreadOutputStallsASessionOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{level: fsm.Level, waiting: map[string]*exchange{}, out: newOutbox(nil)}
		id, x, err := s.beginExchange()
		if err != nil {
			t.Fatal(err)
		}
		defer s.finishExchange(id, x)
		start := time.Now()
		for range maxOutput + 10 {
			s.deliver(t.Context(), &agentv1.ExecOutput{Id: id})
		}
		if took := time.Since(start); took != slowReaderTimeout {
			t.Errorf("the session stalled for %s, want %s", took, slowReaderTimeout)
		}
		for range maxOutput - 1 {
			<-x.output
		}
		if last := <-x.output; last.GetError() == "" {
			t.Errorf("the output ends with %v, want an error", last)
		}
	})
}

// The session ends while a command's output and exit status are still buffered for a slow caller. Exec must deliver them and succeed.
func TestExitStatusOutlivesTheSession(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{level: fsm.Level, waiting: map[string]*exchange{}, out: newOutbox(nil)}
		h := &Hub{sessions: map[string]*session{"m-1": s}}
		read, done := make(chan struct{}), make(chan error)
		go func() {
			done <- h.Exec(t.Context(), "m-1", "web-1", nil, func(*provisionrv1.ExecResponse) error { <-read; return nil })
		}()
		synctest.Wait()
		for id := range s.waiting {
			for range maxOutput - 1 {
				s.deliver(t.Context(), &agentv1.ExecOutput{Id: id})
			}
			s.deliver(t.Context(), &agentv1.ExecOutput{Id: id, Event: &agentv1.ExecOutput_Exit{}})
		}
		s.endExchanges()
		close(read)
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}
