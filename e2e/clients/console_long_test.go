//go:build machine && long

package clients

import "testing"

// TestFirefox runs the tests of TestConsole in Debian's firefox-esr. It is not parallel, because both install into console/.
func TestFirefox(t *testing.T) { runConsoleSuite(t, "firefox") }
