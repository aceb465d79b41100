//go:build machine

package workflows

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// nightly has two workflows. "nightly" has a schedule and calls a URL. It also starts when "kick" succeeds, which lets the test trigger
// it.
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

// TestFailingWorkflowIsNoticed checks that the server sends a notification when a triggered workflow fails, and another when it
// recovers.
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
	targets := filepath.Join(t.TempDir(), "targets")
	if err := os.WriteFile(targets, []byte("googlechat+"+service.URL+"/chat\n"+service.URL+"/other\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	d := harness.StartCluster(t, "--no-local", "--notify-file", targets)
	expectContains := func(got, want string) {
		t.Helper()
		if !strings.Contains(got, want) {
			t.Errorf("got %q, want %q in it", got, want)
		}
	}
	awaitNotice := func(want string) {
		t.Helper()
		select {
		case got := <-notices:
			expectContains(got, want)
		case <-time.After(time.Minute):
			t.Fatalf("no notice of %q", want)
		}
	}

	broken.Store(true)
	out, err := d.TryCLI(doctest.Args(t, "how-to/troubleshooting.md: cluster test-notice")...)
	if err == nil {
		t.Error("test-notice succeeded although a target refuses")
	}
	expectContains(fmt.Sprint(out, err), "out of order")
	awaitNotice("this is a test notice")

	d.CLI("apply", "-f", d.WriteManifest(fmt.Sprintf(nightly, service.URL+"/job")), "--yes")
	d.CLI("workflow", "run", "kick", "--follow")
	awaitNotice("workflow nightly has failed")
	expectContains(d.CLI("workflow", "suspend", "nightly", "--reason", "mending"), "provisionr workflow logs nightly-1")
	expectContains(d.CLI("workflow", "triggers"), "suspended")

	broken.Store(false)
	d.CLI("workflow", "run", "kick", "--follow") // Events still trigger a suspended workflow.
	awaitNotice("workflow nightly has recovered")
	expectContains(d.CLI("workflow", "unsuspend", "nightly"), "is not suspended")
}
