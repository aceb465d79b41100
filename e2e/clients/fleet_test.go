//go:build machine

package clients

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// runnerPoolFormat is a pool of CI runners. Its arguments are the pool's time to live and the URL that reports the length of the job
// queue.
const runnerPoolFormat = `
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

// TestFleet checks that a pool of single-job machines grows with demand, replaces a machine after its job, and is deleted when its time
// to live ends.
//
// Safeguard: A machine that has to leave finishes its job first.
func TestFleet(t *testing.T) {
	t.Parallel()
	var queueIsDown atomic.Bool
	queue := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if queueIsDown.Load() || r.Header.Get("Authorization") != "Bearer token" {
			http.Error(w, `{"waiting": 0}`, http.StatusServiceUnavailable)
			return
		}
		fmt.Fprint(w, `{"waiting": 4}`)
	}))
	defer queue.Close()
	d := harness.StartCluster(t)
	apply := func(ttl string) string {
		return d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(runnerPoolFormat, ttl, queue.URL)), "--yes", "--no-wait")
	}
	d.SetSecret("queue", "token")
	t.Log(apply("8h"))
	d.WaitReady("ci", 1)
	if out := apply("8h"); !strings.Contains(out, "nothing to change") {
		t.Errorf("applying the same manifest again, want nothing to change:\n%s", out)
	}

	// The queue's error response says that no job is waiting. The server must report the error and not shrink the pool.
	queueIsDown.Store(true)
	d.WaitForOutput("503 Service Unavailable", "describe", "pool", "ci")
	// Mark the job as done. The error is ignored because the machine may be deleted before the command's response arrives.
	_, _ = d.TryCLI("exec", "ci-1", "--", "touch", "/root/used")
	d.WaitForOutput("ci-1 is gone: replaced: it has served its job", "events")
	d.WaitReady("ci", 1)
	// Start a job on the replacement and let the pool expire. The machine stays until the job ends.
	d.CLI("exec", "ci-1", "--", "sh", "-c", "test ! -e /root/used && touch /root/job")

	t.Log(apply("10s"))
	t.Log(d.WaitForOutput("ci-1 is deleted when its job ends", "describe", "pool", "ci"))
	d.CLI("exec", "ci-1", "--", "test", "-e", "/root/job")
	_, _ = d.TryCLI("exec", "ci-1", "--", "rm", "/root/job")
	d.WaitForOutput("pool ci is gone", "events")
}
