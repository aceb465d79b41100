//go:build machine

package recipes

//test:run long

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/provisionr/provisionr/e2e/harness"
)

// setupShell defines shell functions for the scripts of a setup. The test itself calls disturb, which replaces or reboots a machine and
// waits until its pool is ready again.
const setupShell = `
await() { local end=$((SECONDS + 180)); until "$@"; do [ $SECONDS -lt $end ] || return; sleep 1; done; }
exits() { local code=0; "${@:2}" || code=$?; [ $code = "$1" ]; }
boot() { provisionr exec "$1" -- systemctl show -P InvocationID systemd-journald 2>/dev/null; }
differs() { local now; now=$(boot "$2") && [ "$now" != "$1" ]; }
disturb() {
	local before
	before=$(boot "$2")
	await provisionr machine "$@"
	await differs "$before" "$2"
	provisionr wait "pool/${2%-*}" --timeout 8m
}
`

// TestSetups runs common server setups, such as Apache with PHP or Postfix, through a change, replacements and reboots. After every
// step it checks that the server does its real job.
//
// Each archive in testdata/setups has the bash scripts "start", "job" and "change", which share one shell. Its files "replace" and
// "reboot" list machines. Its other files are saved in the scripts' directory. $REPO is the checkout, and $SUBNET is the network's
// first three octets.
func TestSetups(t *testing.T) {
	paths, _ := filepath.Glob("testdata/setups/*.txtar")
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".txtar"), func(t *testing.T) {
			t.Parallel()
			archive, err := txtar.ParseFile(path)
			if err != nil {
				t.Fatal(err)
			}
			files, err := txtar.FS(archive)
			if err != nil {
				t.Fatal(err)
			}
			dir := t.TempDir()
			if err := os.CopyFS(dir, files); err != nil {
				t.Fatal(err)
			}
			d := harness.StartCluster(t)
			d.DrainQuickly()
			cmd := exec.CommandContext(t.Context(), "bash", "-euo", "pipefail", "-c", setupScript(t, dir))
			cmd.Dir, cmd.Stdout, cmd.Stderr = dir, t.Output(), t.Output()
			cmd.Env = append(d.Env(), "PATH="+harness.Binary("")+":"+os.Getenv("PATH"), "REPO="+harness.RepoRoot, "SUBNET="+string(d.Subnet))
			if err := cmd.Run(); err != nil {
				t.Fatalf("%v\n%s\n%s", err, d.CLI("rollout", "status"), d.CLI("events"))
			}
		})
	}
}

func setupScript(t *testing.T, dir string) string {
	steps := []string{". ./start", ". ./change"}
	for _, verb := range []struct{ name, flags string }{{"replace", "--yes"}, {"reboot", ""}} {
		for slot := range strings.FieldsSeq(string(harness.ReadFile(t, filepath.Join(dir, verb.name)))) {
			steps = append(steps, fmt.Sprintf("disturb %s %s %s", verb.name, slot, verb.flags))
		}
	}
	script := setupShell + "trap 'echo \"failed: $BASH_COMMAND\"' ERR\n"
	for _, step := range steps {
		script += fmt.Sprintf("echo '== %s'\n%[1]s\n. ./job\nprovisionr verify >verified || { cat verified; false; }\n", step)
	}
	return script
}
