//go:build machine

package e2e

import (
	"strings"
	"testing"
)

// findsOlderPackage asks the pool plain for a library by its source's name. TestUpdates goes into depth.
func (d *dev) findsOlderPackage(t *testing.T) {
	out, err := d.try("updates", "plain", "--package", "openssl", "--older-than", "10")
	if err == nil || !strings.Contains(out, "libssl3") || !strings.Contains(out, ": older on 2.") {
		t.Errorf("%v:\n%s", err, out)
	}
}
