//go:build machine

package e2e

import (
	"fmt"
	"net"
	"strings"
	"testing"
	"time"
)

// fragile is a pool without checks whose service dies after the time in its configuration. Its verbs are that time and onFailure.
const fragile = `
apiVersion: provisionr/v1
kind: Pool
metadata: {name: fragile}
spec:
  size: 2
  os: {distribution: debian, release: "12"}
  files: [{path: /etc/lifetime, content: "%s"}]
  services:
    - name: till
      restartOn: [/etc/lifetime]
      content: |
        [Service]
        ExecStart=sh -c 'sleep $(cat /etc/lifetime); exit 1'
        Restart=on-failure
  rollout: {onFailure: %s}
`

func TestCrashLoopStopsRollout(t *testing.T) {
	t.Parallel()
	d := startDev(t)
	d.pv("apply", "-f", d.manifest(fmt.Sprintf(fragile, "infinity", "undo")), "--yes", "--timeout", "5m")
	untouched := d.watchFile("fragile-2", "/etc/lifetime")

	d.applyFails(fmt.Sprintf(fragile, "8", "undo"), "rolled back", "crash loop")
	d.pv("wait", "pool/fragile", "--for", "ready", "--timeout", "3m")
	if got := string(read(t, d.rootOf("fragile-1")+"/etc/lifetime")); got != "infinity" {
		t.Errorf("after the undo, the first machine has %q, want infinity", got)
	}

	d.applyFails(fmt.Sprintf(fragile, "8", "halt"), "halted", "crash loop")
	if code, out := d.code("verify", "fragile"); code != 1 || !strings.Contains(out, "crash loop") {
		t.Errorf("verify exits with %d, want 1 and a crash loop:\n%s", code, out)
	}
	if got := string(read(t, d.rootOf("fragile-1")+"/etc/lifetime")); got != "infinity" {
		t.Errorf("while the rollout is halted, the first machine has %q, want its accepted file", got)
	}
	untouched()
}

// applyFails applies a manifest, which must end with exit code 1 and print the texts.
func (d *dev) applyFails(manifest string, texts ...string) {
	d.t.Helper()
	code, out := d.code("apply", "-f", d.manifest(manifest), "--yes", "--timeout", "3m")
	for _, text := range texts {
		if code != 1 || !strings.Contains(out, text) {
			d.t.Fatalf("apply exits with %d, want 1 and %q:\n%s", code, text, out)
		}
	}
}

// rootOf returns where the host sees the files of a slot's container.
func (d *dev) rootOf(slot string) string {
	pool, _, _ := strings.Cut(slot, "-")
	return fmt.Sprintf("/proc/%d/root", initOf(d.t, d.bySlot(pool)[slot].Metadata.Name))
}

// watchFile returns a function that fails the test if a machine's file has been written since.
func (d *dev) watchFile(slot, path string) (untouched func()) {
	written := func() string { return output(d.t, "stat", "--format=%z", d.rootOf(slot)+path) }
	want := written()
	return func() {
		if got := written(); got != want {
			d.t.Errorf("%s of %s was written at %s, want %s", path, slot, got, want)
		}
	}
}

// accepts reports whether a machine accepts the host's connections on a port.
func accepts(m machine, port string) bool {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(m.Status.Address, port), 10*time.Second)
	if err == nil {
		conn.Close()
	}
	return err == nil
}
