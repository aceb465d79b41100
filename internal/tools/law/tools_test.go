package law

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func TestToolsAreListed(t *testing.T) {
	t.Chdir("../../../tools")
	entries, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	readme := readPage(t, "README.md")
	for _, e := range entries {
		if name := e.Name(); name != "README.md" && name[0] != '.' && !strings.Contains(readme, "`"+name+"`") {
			t.Errorf("tools/README.md does not name %s", name)
		}
	}
}

// Mutation testing injects each bug by replacing a snippet of source code. Every snippet must occur exactly once in its file.
func TestMutationsApply(t *testing.T) {
	t.Chdir("../../..")
	var mutations []struct{ Name, File, Old string }
	if err := json.Unmarshal([]byte(readPage(t, "tools/mutate/mutations.json")), &mutations); err != nil {
		t.Fatal(err)
	}
	for _, m := range mutations {
		if n := strings.Count(readPage(t, m.File), m.Old); n != 1 {
			t.Errorf("%s has %q %d times, not once: update %s in tools/mutate/mutations.json", m.File, m.Old, n, m.Name)
		}
	}
}
