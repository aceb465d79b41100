package dpkg_test

import (
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/host/dpkg"
)

// app needs early, the installed alternative lib, and exim, which provides the virtual package mailer. The closure excludes gone, which
// was removed, and other, which is only recommended.
func TestClosureFollowsInstalledAlternativesAndProviders(t *testing.T) {
	all, err := dpkg.Parse(strings.NewReader(strings.Join([]string{
		"Package: app\nPre-Depends: early\nDepends: gone | lib:any (>= 1), mailer\nRecommends: other",
		"Package: early", "Package: other", "Package: lib\nDepends: app", "Package: exim\nProvides: mailer (= 1)",
		"Package: gone\nStatus: deinstall ok config-files\nDepends: other",
	}, "\n\n")))
	if got := strings.Join(all.Closure("app"), " "); err != nil || got != "app early exim lib" {
		t.Errorf("Closure = %q, %v; want app early exim lib", got, err)
	}
}
