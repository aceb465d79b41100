package pkg

import (
	"slices"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

// A locale such as de_DE.UTF-8 needs the package locales. A separate resource, the third that New returns, installs that package
// without the pool's own packages, so that postgresql is later configured under the right locale. Built-in locales need no such
// resource.
func TestLocaleIsInstalledAheadOfThePoolsPackages(t *testing.T) {
	h, _, _ := hosttest.New(t)
	hosttest.Write(t, h, statusPath, statusFile)
	pool := &agentv1.PoolComponent{Locale: "de_DE.UTF-8", Packages: []*agentv1.Package{{Name: "postgresql"}}}
	if d, err := New(&desired.State{Pool: pool}, &h)[2].Check(t.Context()); err != nil || d.Diff != "+locales" {
		t.Errorf("got %q, %v, want +locales", d.Diff, err)
	}
	for _, pool.Locale = range []string{"", "C.UTF-8"} {
		if got := len(New(&desired.State{Pool: pool}, &h)); got != 3 {
			t.Errorf("locale %q: got %d resources, want 3, without one for locale packages", pool.Locale, got)
		}
	}
}

// apt-get runs with the pool's LANG only once /etc/default/locale selects it, because until then the locale may not exist. Its messages
// stay in English, because the agent parses them.
func TestPackageManagerSeesTheLocaleOnceItIsSelected(t *testing.T) {
	for content, want := range map[string][]string{"LANG=C.UTF-8\n": nil, "LANG=de_DE.UTF-8\n": {"LANG=de_DE.UTF-8", "LC_MESSAGES=C.UTF-8"}} {
		h, c, _ := hosttest.New(t)
		c.Answer("apt-get", "")
		hosttest.Write(t, h, "etc/default/locale", content)
		if _, err := localized(&h, "de_DE.UTF-8").Commands.Run(t.Context(), host.Command{Path: "apt-get"}); err != nil {
			t.Fatal(err)
		}
		if got := c.Calls()[0].Env; !slices.Equal(got, want) {
			t.Errorf("with %q: got %q, want %q", content, got, want)
		}
	}
}
