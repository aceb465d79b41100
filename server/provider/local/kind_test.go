package local

import (
	"os"
	"testing"
)

// The first provider name that claims the data directory keeps it, whichever names ask later.
func TestTheFirstProviderKeepsItsMachines(t *testing.T) {
	data := t.TempDir()
	if err := os.Mkdir(Dir(data), 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"local", "another", "local"} {
		if first, err := claimFirst(data, name); first != "local" || err != nil {
			t.Errorf("claimFirst(%q) = %q, %v, want local", name, first, err)
		}
	}
}
