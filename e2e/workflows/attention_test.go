//go:build machine

package workflows

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// nightly calls a URL each night, and whenever kick has run.
const nightly = `
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: nightly}
spec:
  triggers: [{schedule: "0 3 29 2 *"}, {event: WorkflowSucceeded}]
  steps: [{name: call, call: {url: %q}}]
---
apiVersion: provisionr/v1
kind: Workflow
metadata: {name: kick}
spec:
  steps: [{name: wait, wait: {for: 1s}}]
`

// TestFailingWorkflowIsNoticed needs no machine.
func TestFailingWorkflowIsNoticed(t *testing.T) {
	t.Parallel()
	var broken atomic.Bool
	notices := make(chan string, 16)
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/chat" {
			data, _ := io.ReadAll(r.Body)
			notices <- string(data)
		} else if broken.Load() {
			http.Error(w, "out of order", http.StatusBadRequest)
		}
	}))
	t.Cleanup(service.Close)
	d := harness.StartCluster(t, "--no-local", "--notify", "googlechat+"+service.URL+"/chat", "--notify", service.URL+"/other")
	has := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	noticed := func(want string) {
		t.Helper()
		select {
		case got := <-notices:
			has(got, want)
		case <-time.After(time.Minute):
			t.Fatalf("no notice of %q", want)
		}
	}

	broken.Store(true)
	out, err := d.TryCLI(doctest.Args(t, "how-to/troubleshooting.md: cluster test-notice")...)
	if err == nil {
		t.Error("test-notice succeeded although a target refuses")
	}
	has(fmt.Sprint(out, err), "out of order")
	noticed("this is a test notice")

	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(nightly, service.URL+"/job")), "--yes")
	d.CLI("workflow", "run", "kick", "--follow")
	noticed("workflow nightly has failed")
	has(d.CLI("workflow", "suspend", "nightly", "--reason", "mending"), "provisionr workflow logs nightly-1")
	has(d.CLI("workflow", "triggers"), "suspended")

	broken.Store(false)
	d.CLI("workflow", "run", "kick", "--follow") // Events start a suspended workflow.
	noticed("workflow nightly has recovered")
	has(d.CLI("workflow", "unsuspend", "nightly"), "is not suspended")
}
