//go:build machine

package servers

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// TestMainJob is the test on booted machines that `make test` runs. It manages the tutorial's pool, with all defaults, on three
// servers.
//
//test:run quick
func TestMainJob(t *testing.T) {
	t.Parallel()
	d := harness.StartCluster(t, "--servers", "3")
	manifest := doctest.Manifest(t, "tutorial/first-pool.md")
	// Each step builds on the one before it.
	step := func(name string, run func(d *harness.Cluster)) {
		if !t.Run(name, func(t *testing.T) { run(d.ForTest(t)) }) {
			t.FailNow()
		}
	}

	step("apply boots and proves the pool", func(d *harness.Cluster) {
		d.CLI("apply", "--yes", "-f", d.WriteManifest(manifest))
		d.WaitProven("web")
		expectGreeting(d, "hello from")
	})
	step("drift is repaired", func(d *harness.Cluster) {
		d.CLI("exec", "web-2", "--", "sh", "-c", "systemctl stop nginx; rm /etc/nginx/conf.d/hello.conf")
		d.Eventually("both machines serve again", 2*time.Minute, func() error { return checkGreeting(d, "hello from") })
		d.CLI("wait", "pool/web")
	})
	step("a bad change halts and harms no machine", func(d *harness.Cluster) {
		code, out := d.CLIExitCode("apply", "--yes", "-f", d.WriteManifest(strings.Replace(manifest, "listen 8080", "lisen 8080", 1)))
		if code != 1 || !strings.Contains(out, "is halted") {
			d.T.Fatalf("apply exits with %d, want 1 and a halted rollout:\n%s", code, out)
		}
		expectGreeting(d, "hello from")
	})
	step("undo returns to the proven manifest", func(d *harness.Cluster) {
		d.CLI("rollout", "undo", "web", "--yes")
		d.CLI("plan", "-f", d.WriteManifest(manifest)) // It exits with 2 if anything differs.
		d.WaitProven("web")
	})
	step("a replacement takes over the name", func(d *harness.Cluster) {
		old := d.MachinesBySlot("web")["web-2"]
		d.CLI("machine", "replace", "web-2", "--yes")
		d.WaitForReplacement(old, 5*time.Minute)
		d.WaitReady("web", 2)
		expectGreeting(d, "hello from")
	})
	step("a change rolls out while the leader is dead", func(d *harness.Cluster) {
		// The first server hosts the machines' network and must stay up, so make s2 the leader and kill that.
		d.Eventually("s2 leads", time.Minute, func() error { _, err := d.TryCLI("cluster", "transfer", "s2"); return err })
		killServerUntilTestEnds(d, 2)
		d.CLI("apply", "--yes", "-f", d.WriteManifest(strings.Replace(manifest, "hello from", "welcome to", 1)))
		d.WaitProven("web")
		expectGreeting(d, "welcome to")
	})
}

// checkGreeting has each of the tutorial's two machines ask the other one, by name, for its page.
func checkGreeting(d *harness.Cluster, greeting string) error {
	for from, to := range map[string]string{"web-1": "web-2", "web-2": "web-1"} {
		got, err := d.TryCLI("exec", from, "--", "curl", "-sS", "-m", "10", to+".provisionr.internal:8080")
		if want := greeting + " " + to + "\n"; got != want {
			return fmt.Errorf("%s serves %q (%v), want %q", to, got, err, want)
		}
	}
	return nil
}

func expectGreeting(d *harness.Cluster, greeting string) {
	d.T.Helper()
	if err := checkGreeting(d, greeting); err != nil {
		d.T.Fatal(err)
	}
}

// killServerUntilTestEnds kills the nth server, and suspends `provisionr dev`, which would start it again.
func killServerUntilTestEnds(d *harness.Cluster, n int) {
	d.T.Helper()
	pid, err := d.ServerPID(n)
	if err != nil {
		d.T.Fatal(err)
	}
	d.T.Cleanup(func() { _ = d.Cmd.Process.Signal(syscall.SIGCONT) })
	if err := d.Cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		d.T.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		d.T.Fatal(err)
	}
}
