//go:build machine

package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/server/provider/host"
)

// TestDemo is what the README promises of `make demo` and `make demo-down`. In between, it changes the demo's ensemble.
// It is not parallel: it compares times, which the changing load of other tests would distort.
// Safeguard: A change that needs restarts keeps a real ensemble in service.
func TestDemo(t *testing.T) {
	d := &dev{t: t, dir: t.TempDir()}
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Env = d.env()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	demo, folder := filepath.Join(repo, "tools", "demo"), filepath.Join(repo, ".demo")
	if _, err := os.Stat(folder); err == nil {
		t.Fatal("a demo runs already: make demo-down")
	}
	t.Cleanup(func() { output(t, demo, "down") }) // after a failure too
	out := run(demo, "up")
	for _, want := range []string{"zk-3.provisionr.internal", "mode: leader", "51 proven, 0 failed", "PTR  zk-1.provisionr.internal."} {
		if !strings.Contains(out, want) {
			t.Errorf("the demo did not print %q:\n%s", want, out)
		}
	}
	if got := run(binary("provisionr"), "ssh", "zk-1", "-i", filepath.Join(folder, "id_ed25519"), "--", "hostname -f; sudo -n id -un"); !strings.Contains(got, "zk-1.provisionr.internal\nroot") {
		t.Errorf("ssh as the admin: %q", got)
	}
	scope := host.Scope(d.cluster(), "")
	if traces(t, scope) == "" {
		t.Errorf("no link and no table is %s while the demo runs", scope)
	}
	if !t.Failed() {
		t.Run("ensemble", func(t *testing.T) { (&dev{t: t, dir: d.dir, disk: folder}).changeEnsemble(t) })
	}
	run(demo, "down")
	if left := traces(t, scope) + traces(t, folder); left != "" {
		t.Errorf("the demo left something behind:\n%s", left)
	}
	if _, err := os.Stat(folder); err == nil {
		t.Error("the demo left its folder behind")
	}
}

// traces are the host's links, tables and mounts that bear a mark.
func traces(t *testing.T, mark string) string {
	t.Helper()
	var found strings.Builder
	for _, list := range []string{output(t, "ip", "-o", "link"), output(t, "nft", "list", "tables"), output(t, "cat", "/proc/mounts")} {
		for line := range strings.Lines(list) {
			if strings.Contains(line, mark) {
				found.WriteString(strings.TrimSpace(line) + "\n")
			}
		}
	}
	return found.String()
}
