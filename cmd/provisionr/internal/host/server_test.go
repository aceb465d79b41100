package host

import (
	"maps"
	"slices"
	"testing"

	"github.com/provisionr/provisionr/internal/errs"
)

// --plugin takes NAME=PATH. The program need not exist, and its path may contain "=".
func TestPluginFlag(t *testing.T) {
	got, err := parsePlugins([]string{"a=/no/such/program", "b=/opt/x=y"})
	if want := map[string]string{"a": "/no/such/program", "b": "/opt/x=y"}; err != nil || !maps.Equal(got, want) {
		t.Errorf("got %v, %v, want %v", got, err, want)
	}
	// Invalid: no path, no name, a relative path, and a duplicate name.
	for _, flags := range [][]string{{"a"}, {"=/bin/a"}, {"a=bin/a"}, {"a=/bin/a", "a=/bin/b"}} {
		if _, err := parsePlugins(flags); !errs.Is(err, errs.Invalid) {
			t.Errorf("%q: got %v, want a refusal", flags, err)
		}
	}
	// `provisionr dev` passes the flag on to every server that it starts.
	if args := (&devFlags{plugins: []string{"a=/bin/a"}}).member(2).args(); !slices.Contains(args, "a=/bin/a") {
		t.Errorf("the second server of dev gets %q", args)
	}
}
