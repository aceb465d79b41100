//go:build machine

package machines

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkFindsOlderPackage asks the pool plain for a library by its source's name. TestUpdates goes into depth.
func checkFindsOlderPackage(t *testing.T, d *harness.Cluster) {
	out, err := d.TryCLI("updates", "plain", "--package", "openssl", "--older-than", "10")
	if err == nil || !strings.Contains(out, "libssl3") || !strings.Contains(out, ": older on 2.") {
		t.Errorf("%v:\n%s", err, out)
	}
}
