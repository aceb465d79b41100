//go:build machine

package rollouts

import (
	"fmt"
	"io"
	"net"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"
)

// unanswered is the answer that stands for a failed request.
const unanswered = "no answer"

// streak is a run of requests with the same answer.
type streak struct {
	answer string
	since  time.Time
	count  int
	err    error // of the first request
}

// streaks is what a client has seen, oldest first.
type streaks []streak

func (all streaks) String() string {
	var b strings.Builder
	for _, s := range all {
		fmt.Fprintf(&b, "\n%s %s, %d times", s.since.Format(time.StampMilli), s.answer, s.count)
		if s.err != nil {
			fmt.Fprintf(&b, ": %v", s.err)
		}
	}
	return b.String()
}

// steadyClient uses a service ten times a second until its test ends, and knows nothing of Provisionr.
type steadyClient struct {
	mu   sync.Mutex
	seen streaks
}

func startSteadyClient(t testing.TB, ask func() (string, error)) *steadyClient {
	c := &steadyClient{}
	var asking sync.WaitGroup
	t.Cleanup(asking.Wait)
	asking.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); t.Context().Err() == nil; <-tick {
			c.record(ask())
		}
	})
	return c
}

func (c *steadyClient) record(answer string, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		answer = unanswered
	}
	if len(c.seen) == 0 || c.seen[len(c.seen)-1].answer != answer {
		c.seen = append(c.seen, streak{answer: answer, since: time.Now(), err: err})
	}
	c.seen[len(c.seen)-1].count++
}

// take returns and forgets what the client has seen, if that ends in ten answers as wanted.
func (c *steadyClient) take(want string) (streaks, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.seen
	if last := len(seen) - 1; last < 0 || seen[last].answer != want || seen[last].count < 10 {
		return nil, fmt.Errorf("it saw:%s", seen)
	}
	c.seen = nil
	return seen, nil
}

// askTCP sends a request on a new connection, and reads until the answer has a match, which it returns.
func askTCP(address, request string, pattern *regexp.Regexp) (string, error) {
	const patience = 5 * time.Second
	conn, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(patience))
	if _, err := io.WriteString(conn, request); err != nil {
		return "", err
	}
	var answer []byte
	for chunk := make([]byte, 4096); !pattern.Match(answer); {
		n, err := conn.Read(chunk)
		if err != nil {
			return "", fmt.Errorf("%w after %.200q", err, answer)
		}
		answer = append(answer, chunk[:n]...)
	}
	return string(pattern.Find(answer)), nil
}
