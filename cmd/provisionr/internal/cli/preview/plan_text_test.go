package preview

import (
	"fmt"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func TestWhatAPlanLeavesOutIsCounted(t *testing.T) {
	c := &provisionrv1.Change{Action: "update", Kind: "Pool", Name: "big", Fields: []*provisionrv1.FieldChange{
		{Path: "text", Diff: linediff.Unified("", strings.Repeat("x\n", 600)+"last line\n")},
		{Path: "wide", After: strings.Repeat("ä", 2000) + "last word"},
	}}
	for i := range 499 {
		c.Fields = append(c.Fields, &provisionrv1.FieldChange{Path: fmt.Sprint("field", i), After: "x"})
	}
	for i := 21; i <= 200; i++ {
		c.Losses = append(c.Losses, fmt.Sprintf("machine big-%d is deleted", i))
		c.Machines = append(c.Machines, fmt.Sprintf("delete big-%d", i))
	}
	c.Losses = append(c.Losses, "ssh is open to everybody")
	var short, full strings.Builder
	Text{}.Changes(&short, []*provisionrv1.Change{c})
	Text{Full: true}.Changes(&full, []*provisionrv1.Change{c})
	for hidden, count := range map[string]string{
		"+last line":         "and 102 more lines",
		"last word":          "and 9 more characters",
		"field498":           "and 1 more field",
		"big-200 is deleted": "! pool big: and 170 more like this, 180 in all",
		"delete big-200":     "machine: and 170 more like this, 180 in all",
	} {
		if strings.Contains(short.String(), hidden) || !strings.Contains(short.String(), count+" (--full shows all)") {
			t.Errorf("want %q in place of %q", count, hidden)
		}
		if !strings.Contains(full.String(), hidden) {
			t.Errorf("--full lacks %q", hidden)
		}
	}
	if !strings.Contains(short.String(), "ssh is open to everybody") {
		t.Error("the deleted machines hide another loss")
	}
}

func TestFieldsCannotHideOnATerminal(t *testing.T) {
	var out strings.Builder
	Text{}.fields(&out, []*provisionrv1.FieldChange{{Path: "a\x1b[2K", Before: "x", After: "x "}, {Path: "b", Before: "x", After: "\x1b[8mx"}}, updateExtent)
	if want := `    a\x1b[2K: x -> "x "` + "\n" + `    b: x -> \x1b[8mx` + "\n"; out.String() != want {
		t.Errorf("got %q, want %q", out.String(), want)
	}
}
