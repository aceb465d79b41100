package session

import (
	"testing"
	"testing/synctest"
	"time"

	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

func TestUnreadOutputStallsASessionOnlyOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &session{waiting: map[string]*exchange{}, out: newOutbox(nil)}
		id, x, err := s.begin()
		if err != nil {
			t.Fatal(err)
		}
		defer s.finish(id, x)
		start := time.Now()
		for range maxOutput + 10 {
			s.deliver(t.Context(), &agentv1.ExecOutput{Id: id})
		}
		if took := time.Since(start); took != slowReader {
			t.Errorf("the session stalled for %s, want %s", took, slowReader)
		}
		for range maxOutput - 1 {
			<-x.output
		}
		if last := <-x.output; last.GetError() == "" {
			t.Errorf("the output ends with %v, want an error", last)
		}
	})
}
