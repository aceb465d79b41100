package brake

import (
	"flag"
	"os"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "write the generated part of docs/reference/brakes.md anew")

func TestEveryActionHasARow(t *testing.T) {
	for a, r := range table {
		if r.what == "" {
			t.Errorf("action %d has no row, so nothing would stop it", a)
		}
	}
}

// TestManual checks that the manual shows the table, or rewrites the page with -update.
func TestManual(t *testing.T) {
	const path, mark = "../../../docs/reference/brakes.md", "<!-- The rest of this page is written by `make generate`. -->\n"
	page, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	introduction, _, _ := strings.Cut(string(page), mark)
	want := introduction + mark + "\n" + markdown(t)
	if *update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	} else if string(page) != want {
		t.Errorf("%s is out of date: run `make generate`", path)
	}
}

func markdown(t *testing.T) string {
	cells := map[Set]string{
		0: "", Holds: "any", Hold: "a person's", Hold | RunHold: "a person's or a run's", Pauses: "any", ClusterPause: "`--all`",
		Halts: "any", OtherHalt: "unless it caused it", Window: "waits", Recovery: "waits",
	}
	var out strings.Builder
	out.WriteString("| Action | Hold | Pause | Halt | Closed window | Recovery |\n|---|---|---|---|---|---|\n")
	for _, r := range table {
		out.WriteString("| " + r.what + " |")
		for _, column := range []Set{Holds, Pauses, Halts, Window, Recovery} {
			cell, known := cells[r.stoppedBy&column]
			if !known {
				t.Fatalf("the manual has no words for the brakes %b of %q", r.stoppedBy&column, r.what)
			}
			out.WriteString(strings.TrimRight(" "+cell, " ") + " |")
		}
		out.WriteString("\n")
	}
	return out.String()
}
