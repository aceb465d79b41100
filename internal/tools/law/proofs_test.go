package law

import (
	"regexp"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/manifest/spec"
)

// proofRow matches a row of the reference that says what some proofs observe and what they cannot, and yields their names.
var proofRow = regexp.MustCompile("(?m)^\\| (`[^|]+`) \\| [^|]+ \\| [^|]+ \\|$")

func TestEveryProofSaysWhatItObserves(t *testing.T) {
	const page = "docs/reference/machines/proofs.md"
	t.Chdir("../../..")
	rows := map[string]int{}
	for _, row := range proofRow.FindAllStringSubmatch(readPage(t, page), -1) {
		for name := range strings.SplitSeq(row[1], ", ") {
			rows[strings.Trim(name, "`")]++
		}
	}
	for _, name := range append(spec.Assumptions(), "check.NAME", "endpoint.PORT") {
		if rows[name] != 1 {
			t.Errorf("%s has %d rows for the proof %s, want one that says what it observes and what it cannot", page, rows[name], name)
		}
		delete(rows, name)
	}
	for name := range rows {
		t.Errorf("%s has a row for %s, which is no proof", page, name)
	}
}
