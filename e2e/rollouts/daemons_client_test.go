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

// unanswered is recorded in place of the answer when a request fails.
const unanswered = "no answer"

// streak is a run of requests with the same answer.
type streak struct {
	answer string
	since  time.Time
	count  int
	err    error // the error of the streak's first request
}

// streaks is the history of a client's answers, oldest first.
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

// steadyClient sends a request to a service ten times a second until its test ends, and records the answers. Tests use it to detect
// interruptions independently of Provisionr's own reports.
type steadyClient struct {
	mu   sync.Mutex
	seen streaks
}

func startSteadyClient(t testing.TB, sendRequest func() (string, error)) *steadyClient {
	c := &steadyClient{}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() {
		for tick := time.Tick(100 * time.Millisecond); t.Context().Err() == nil; <-tick {
			c.record(sendRequest())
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

// takeHistory returns and clears the client's history if its last ten answers equal want. Otherwise it returns an error.
func (c *steadyClient) takeHistory(want string) (streaks, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	seen := c.seen
	if last := len(seen) - 1; last < 0 || seen[last].answer != want || seen[last].count < 10 {
		return nil, fmt.Errorf("it saw:%s", seen)
	}
	c.seen = nil
	return seen, nil
}

// requestTCP sends a request on a new connection, reads until the response matches pattern, and returns the match.
func requestTCP(address, request string, pattern *regexp.Regexp) (string, error) {
	const timeout = 5 * time.Second
	conn, err := net.DialTimeout("tcp", address, timeout)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(timeout))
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
