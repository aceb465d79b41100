package session

import (
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// A write is delayed to the next batch of pings only if the connection has been silent for long enough to be due for a ping.
func TestOnlyPingsAreDelayedForBatching(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, agent := net.Pipe()
		defer server.Close()
		go io.Copy(agent, agent)
		c := &pingBatchingConn{Conn: server, opened: time.Now()}
		for _, step := range []struct{ silence, wait time.Duration }{
			{pingAfter + pingBatchInterval/5, pingBatchInterval * 4 / 5},
			{pingAfter - pingBatchInterval/5, 0},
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
