//go:build machine

package machines

import (
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// TestProviderCheck checks that `provider check --launch`, which launches, tests and deletes a trial machine, passes on the local
// provider.
func TestProviderCheck(t *testing.T) {
	t.Parallel()
	runProviderCheck(harness.StartCluster(t), "local", "launch", "join", "proofs", "firewall", "reboot", "deletion", "nothing left")
}

// runProviderCheck runs `provider check --launch` for the named provider, and checks that its report lists each of the steps as ok.
func runProviderCheck(d *harness.Cluster, name string, steps ...string) {
	d.T.Helper()
	path := filepath.Join(d.Dir, name+".txt")
	_, checkErr := d.TryCLI("provider", "check", name, "--launch", "--yes", "--report", path)
	report, err := os.ReadFile(path)
	if checkErr != nil || err != nil {
		d.T.Fatalf("provider check: %v; reading its report: %v\n%s", checkErr, err, report)
	}
	for _, step := range steps {
		if !regexp.MustCompile(`\nok +launch +` + step + ": ").Match(report) {
			d.T.Errorf("the report lacks the step %s:\n%s", step, report)
		}
	}
}
