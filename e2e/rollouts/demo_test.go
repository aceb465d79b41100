//go:build machine

package rollouts

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
	"github.com/provisionr/provisionr/server/provider/host"
)

// TestDemo checks that `make demo` and `make demo-down` do what the README says. In between, it changes the demo's ZooKeeper ensemble.
// It has its own directory, ports and subnet, so a demo that the user has started keeps running. It is not parallel because it compares
// times, which the changing load of other tests would distort.
//
// Safeguard: A change that needs restarts keeps a real ensemble in service.
//
//test:run timed
func TestDemo(t *testing.T) {
	d := harness.NewCluster(t)
	d.DataParent = filepath.Join(d.Dir, "demo")
	d.RemoveIfInterrupted()
	t.Setenv("DEMO_DIR", d.DataParent)
	run := func(name string, args ...string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), name, args...)
		cmd.Env = d.Env()
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Errorf("%s %s: %v\n%s", name, strings.Join(args, " "), err, out)
		}
		return string(out)
	}
	demo, folder := filepath.Join(harness.RepoRoot, "tools", "demo"), d.DataParent
	t.Cleanup(func() { harness.RunOnHost(t, demo, "down") }) // after a failure too
	boot := append([]string{"boot"}, d.IsolationFlags()...)
	run(demo, boot...)
	out := run(demo, boot...) // A second run finds the first one's machines.
	if lines := strings.Count(out, "\n"); lines > 50 {
		t.Errorf("the demo printed %d lines, want at most 50:\n%s", lines, out)
	}
	for _, want := range []string{"zk-3.provisionr.internal", " leader\n", "57 proven, 0 failed", " zk-1.provisionr.internal. "} {
		if !strings.Contains(out, want) {
			t.Errorf("the demo did not print %q:\n%s", want, out)
		}
	}
	if got := run(harness.Binary("provisionr"), "ssh", "zk-1", "-i", filepath.Join(folder, "id_ed25519"),
		"--", "hostname -f; sudo -n id -un"); !strings.Contains(got, "zk-1.provisionr.internal\nroot") {
		t.Errorf("ssh as the admin printed %q, want the machine's DNS name and root", got)
	}
	scope := host.Scope(d.ClusterID(), "")
	if hostResources(t, scope) == "" {
		t.Errorf("no network link or nftables table has %s in its name while the demo runs", scope)
	}
	if !t.Failed() {
		t.Run("ensemble", func(t *testing.T) { changeEnsemble(t, &harness.Cluster{T: t, Dir: d.Dir, DataParent: folder}) })
	}
	run(demo, "down")
	if left := hostResources(t, scope) + hostResources(t, folder); left != "" {
		t.Errorf("the demo left something behind:\n%s", left)
	}
	if _, err := os.Stat(folder); err == nil {
		t.Error("the demo left its folder behind")
	}
}

// hostResources lists the host's network links, nftables tables and mounts whose description contains mark.
func hostResources(t *testing.T, mark string) string {
	t.Helper()
	var found strings.Builder
	for _, list := range []string{harness.RunOnHost(t, "ip", "-o", "link"), harness.RunOnHost(t, "nft", "list", "tables"),
		harness.RunOnHost(t, "cat", "/proc/mounts")} {
		for line := range strings.Lines(list) {
			if strings.Contains(line, mark) {
				found.WriteString(strings.TrimSpace(line) + "\n")
			}
		}
	}
	return found.String()
}

func TestDemoRefusesAHostThatCannotBootMachines(t *testing.T) {
	t.Parallel()
	for reason, wrapper := range map[string][]string{
		"you are not root":                    {"unshare", "--map-user=1000"},
		"it is an unprivileged container":     {"unshare", "--map-root-user"},
		"root may not create namespaces here": {"setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"},
	} {
		cmd := exec.CommandContext(t.Context(), wrapper[0], append(wrapper[1:], filepath.Join(harness.RepoRoot, "tools", "demo"), "up")...)
		cmd.Env = append(os.Environ(), "DEMO_DIR="+t.TempDir())
		out, err := cmd.CombinedOutput()
		if err == nil || !strings.HasPrefix(string(out), "This host cannot boot machines: "+reason) {
			t.Errorf("the demo ended with %v, want it to fail at once because %s:\n%s", err, reason, out)
		}
	}
}
