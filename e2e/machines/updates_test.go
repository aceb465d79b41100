//go:build machine

package machines

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/e2e/harness"
)

// checkFindsOlderPackage checks that `updates` finds the library libssl3 by the name of its source package, openssl, on both machines
// of the pool "plain". TestUpdates in e2e/packages tests the command in depth.
func checkFindsOlderPackage(t *testing.T, d *harness.Cluster) {
	// Every OpenSSL version is below 10, so both machines match, and the command reports that with a nonzero exit code.
	out, err := d.TryCLI("updates", "plain", "--package", "openssl", "--older-than", "10")
	if err == nil || !strings.Contains(out, "libssl3") || !strings.Contains(out, ": older on 2.") {
		t.Errorf("want a nonzero exit code and libssl3 listed as older on 2 machines; got %v:\n%s", err, out)
	}
}
