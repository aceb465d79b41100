//go:build machine

package machines

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestProviderCheck takes a booted machine through its life.
func TestProviderCheck(t *testing.T) {
	t.Parallel()
	runProviderCheck(harness.StartCluster(t), "local", "launch", "join", "proofs", "firewall", "reboot", "deletion", "nothing left")
}

func runProviderCheck(d *harness.Cluster, name string, steps ...string) {
	d.T.Helper()
	path := filepath.Join(d.Dir, name+".txt")
	_, failed := d.TryCLI("provider", "check", name, "--launch", "--yes", "--report", path)
	report, err := os.ReadFile(path)
	if failed != nil || err != nil {
		d.T.Fatalf("%v, %v\n%s", failed, err, report)
	}
	for _, step := range steps {
		if !regexp.MustCompile(`\nok +launch +` + step + ": ").Match(report) {
			d.T.Errorf("the report lacks the step %s:\n%s", step, report)
		}
	}
}
