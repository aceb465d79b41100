package session

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

func TestOnlyASilentConnectionWaitsForTheBeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, agent := net.Pipe()
		defer server.Close()
		go io.Copy(agent, agent)
		c := &batched{Conn: server, opened: time.Now()}
		for _, step := range []struct{ silence, wait time.Duration }{
			{pingAfter + pingBeat/5, pingBeat * 4 / 5},
			{pingAfter - pingBeat/5, 0},
		} {
			time.Sleep(step.silence)
			began := time.Now()
			if _, err := c.Write([]byte{0}); err != nil {
				t.Fatal(err)
			}
			if _, err := c.Read([]byte{0}); err != nil || time.Since(began) != step.wait {
				t.Errorf("after %s of silence: answered after %s (%v), want %s", step.silence, time.Since(began), err, step.wait)
			}
		}
	})
}
