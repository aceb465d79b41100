package pkg

import (
	"testing"

	"github.com/google/go-cmp/cmp"
)

// withHolds edits dnf.conf to exclude packages from upgrades. The edit must be idempotent, and an empty list must revert it.
func TestWithHolds(t *testing.T) {
	for _, c := range []struct {
		before, after string
		held          []string
	}{
		{"[main]\ngpgcheck=1\n", "[main]\n# Held by provisionr-agent: a b\nexcludepkgs=a b\ngpgcheck=1\n", []string{"a", "b"}},
		// An exclusion in a repository's section is left alone.
		{"[main]\n[repo]\nexclude=x\n", "[main]\n# Held by provisionr-agent: a\nexcludepkgs=a\n[repo]\nexclude=x\n", []string{"a"}},
		{"", "[main]\n# Held by provisionr-agent: a\nexcludepkgs=a\n", []string{"a"}},
		// An exclusion in [main] is merged into the agent's line and commented out.
		{"[main]\nexcludepkgs=x, y\n", "[main]\n# Held by provisionr-agent: a\nexcludepkgs=x y a\n#provisionr# excludepkgs=x, y\n", []string{"a"}},
	} {
		got := withHolds(c.before, c.held)
		if got != c.after {
			t.Errorf("got %q, want %q", got, c.after)
		}
		if again := withHolds(got, c.held); again != got {
			t.Errorf("a second call changed the file: %q", again)
		}
		if back := withHolds(got, nil); back != c.before && back != "[main]\n" {
			t.Errorf("without exclusions: %q, want %q", back, c.before)
		}
	}
}

// A wanted version matches the installed [EPOCH:]VERSION-RELEASE even if it omits the release or spells out epoch 0. Any other epoch
// must be the same in both.
func TestRPMVersions(t *testing.T) {
	d := &dnf{}
	for _, c := range []struct {
		want, have string
		same       bool
	}{
		{"1.0-1.fc42", "1.0-1.fc42", true}, {"1.0", "1.0-1.fc42", true}, {"1.0-2.fc42", "1.0-1.fc42", false}, {"0:1.0-1", "1.0-1", true},
		{"1:1.0", "1:1.0-1", true}, {"1.0", "1:1.0-1", false}, {"1:1.0", "1.0-1", false}, {"1.0", "", false},
	} {
		if got := d.matches(c.want, c.have); got != c.same {
			t.Errorf("matches(%s, %s) = %v, want %v", c.want, c.have, got, c.same)
		}
	}
	// parseRPM keeps the newest of several kernels, and ignores signing keys and provided libraries.
	in := parseRPM([]byte("bash\t0:5.2-1\tbash /bin/sh libx()(64bit) \nkernel\t0:6.1-1\tkernel \nkernel\t0:6.10-1\tkernel \ngpg-pubkey\t0:1-1\t\n"))
	if diff := cmp.Diff(map[string]string{"bash": "5.2-1", "kernel": "6.10-1"}, in.versions); diff != "" || in.provided["libx()(64bit)"] || !in.provided["bash"] {
		t.Error(diff, in.provided)
	}
}
