// Package releasetest finds the programs of earlier releases, for the tests that upgrade from them.
package releasetest

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/provisionr/provisionr/internal/version"
)

// Dir returns the folder below bin in which `make released` has built a release. It fails the test if that has not happened.
func Dir(t testing.TB, bin string, r version.Release) string {
	t.Helper()
	dir := filepath.Join(bin, "released", r.Version)
	if _, err := os.Stat(filepath.Join(dir, "provisionr")); err != nil {
		t.Fatalf("cannot find version %s: %v. Run `make released`, which needs the whole git history.", r.Version, err)
	}
	return dir
}
