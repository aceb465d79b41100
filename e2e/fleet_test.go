//go:build machine

package e2e

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const runners = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: ci}
spec:
  os: {distribution: debian, release: "12"}
  ttl: %s
  jobs: {busy: [test, -e, /root/job], done: [test, -e, /root/used], every: 1s}
  scaling:
    max: 1
    every: 1s
    # The test is about scaling, and waits for the pool to shrink.
    shrinkAfter: 0s
    demand: {url: %q, field: waiting, secret: queue}
`

// TestFleet follows a pool of single-job machines from empty to expired.
// Safeguard: A machine that has to leave finishes its job first.
func TestFleet(t *testing.T) {
	t.Parallel()
	var down atomic.Bool
	queue := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if down.Load() || r.Header.Get("Authorization") != "Bearer token" {
			http.Error(w, `{"waiting": 0}`, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, `{"waiting": 4}`)
	}))
	defer queue.Close()
	d := startDev(t)
	apply := func(ttl string) string {
		return d.pv("apply", "-f", d.manifest(fmt.Sprintf(runners, ttl, queue.URL)), "--yes", "--no-wait")
	}
	d.setSecret("queue", "token")
	t.Log(apply("8h"))
	d.waitReady("ci", 1)
	if out := apply("8h"); !strings.Contains(out, "nothing to change") {
		t.Errorf("applying the same manifest again:\n%s", out)
	}

	down.Store(true)
	d.awaitOutput("503 Service Unavailable", "describe", "pool", "ci")
	// The machine may be deleted before the command's answer arrives.
	_, _ = d.try("exec", "ci-1", "--", "touch", "/root/used")
	d.awaitOutput("ci-1 is gone: replaced: it has served its job", "events")
	d.waitReady("ci", 1)
	d.pv("exec", "ci-1", "--", "sh", "-c", "test ! -e /root/used && touch /root/job")

	t.Log(apply("10s"))
	t.Log(d.awaitOutput("ci-1 is deleted when its job ends", "describe", "pool", "ci"))
	d.pv("exec", "ci-1", "--", "test", "-e", "/root/job")
	_, _ = d.try("exec", "ci-1", "--", "rm", "/root/job")
	d.awaitOutput("pool ci is gone", "events")
}

// awaitOutput repeats a CLI command until it prints the text, and returns that output.
func (d *dev) awaitOutput(text string, args ...string) (out string) {
	d.t.Helper()
	d.eventually(fmt.Sprintf("%q prints %q", args, text), 5*time.Minute, func() (err error) {
		if out, err = d.try(args...); err != nil || !strings.Contains(out, text) {
			return fmt.Errorf("%v\n%s", err, out)
		}
		return nil
	})
	return out
}

func (d *dev) setSecret(name, value string) {
	d.t.Helper()
	d.pv("secret", "set", name, "--from-file", d.write(name, value))
}
