//go:build machine && long

package e2e

import (
	"strings"
	"testing"
)

// TestGettingStarted follows the walk-through on real machines.
func TestGettingStarted(t *testing.T) {
	t.Parallel()
	startDev(t, "10.214.61.0/24", 21243).followPage(t, "getting-started.md", strings.NewReplacer())
}
