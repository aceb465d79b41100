//go:build machine

package clients

//test:run long

import "testing"

// TestFirefox runs the web console's browser tests in Debian's firefox-esr. It must not run in parallel with TestConsole, because both
// install npm packages into e2e/console.
func TestFirefox(t *testing.T) { runConsoleSuite(t, "firefox") }
