//go:build machine

package e2e

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/provisionr/provisionr/e2e/support/doctest"
)

// TestMainJob is what `make test` runs on booted machines. The tutorial's pool, with all defaults, lives on three servers.
func TestMainJob(t *testing.T) {
	t.Parallel()
	d := startDev(t, "--servers", "3")
	manifest := doctest.Manifest(t, "tutorial/first-pool.md")
	// Each step builds on the one before it.
	step := func(name string, run func(d *dev)) {
		if !t.Run(name, func(t *testing.T) { run(d.in(t)) }) {
			t.FailNow()
		}
	}

	step("apply boots and proves the pool", func(d *dev) {
		d.pv("apply", "--yes", "-f", d.manifest(manifest))
		d.proven("web")
		d.expectGreeting("hello from")
	})
	step("drift is repaired", func(d *dev) {
		d.pv("exec", "web-2", "--", "sh", "-c", "systemctl stop nginx; rm /etc/nginx/conf.d/hello.conf")
		d.eventually("both machines serve again", 2*time.Minute, func() error { return d.checkGreeting("hello from") })
		d.pv("wait", "pool/web")
	})
	step("a bad change halts and harms no machine", func(d *dev) {
		code, out := d.code("apply", "--yes", "-f", d.manifest(strings.Replace(manifest, "listen 8080", "lisen 8080", 1)))
		if code != 1 || !strings.Contains(out, "is halted") {
			d.t.Fatalf("apply exits with %d, want 1 and a halted rollout:\n%s", code, out)
		}
		d.expectGreeting("hello from")
	})
	step("undo returns to the proven manifest", func(d *dev) {
		d.pv("rollout", "undo", "web", "--yes")
		d.pv("plan", "-f", d.manifest(manifest)) // It exits with 2 if anything differs.
		d.proven("web")
	})
	step("a replacement takes over the name", func(d *dev) {
		old := d.bySlot("web")["web-2"]
		d.pv("machine", "replace", "web-2", "--yes")
		d.awaitAnother(old, 5*time.Minute)
		d.waitReady("web", 2)
		d.expectGreeting("hello from")
	})
	step("a change rolls out while the leader is dead", func(d *dev) {
		// The first server hosts the machines' network, so another one leads and dies.
		d.eventually("s2 leads", time.Minute, func() error { _, err := d.try("cluster", "transfer", "s2"); return err })
		d.killServerUntilTestEnds(2)
		d.pv("apply", "--yes", "-f", d.manifest(strings.Replace(manifest, "hello from", "welcome to", 1)))
		d.proven("web")
		d.expectGreeting("welcome to")
	})
}

// checkGreeting has each of the tutorial's two machines ask the other one, by name, for its page.
func (d *dev) checkGreeting(greeting string) error {
	for from, to := range map[string]string{"web-1": "web-2", "web-2": "web-1"} {
		got, err := d.try("exec", from, "--", "curl", "-sS", "-m", "10", to+".provisionr.internal:8080")
		if want := greeting + " " + to + "\n"; got != want {
			return fmt.Errorf("%s serves %q (%v), want %q", to, got, err, want)
		}
	}
	return nil
}

func (d *dev) expectGreeting(greeting string) {
	d.t.Helper()
	if err := d.checkGreeting(greeting); err != nil {
		d.t.Fatal(err)
	}
}

// killServerUntilTestEnds kills the nth server, and suspends `provisionr dev`, which would start it again.
func (d *dev) killServerUntilTestEnds(n int) {
	d.t.Helper()
	pid, err := d.pid(n)
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _ = d.cmd.Process.Signal(syscall.SIGCONT) })
	if err := d.cmd.Process.Signal(syscall.SIGSTOP); err != nil {
		d.t.Fatal(err)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		d.t.Fatal(err)
	}
}
