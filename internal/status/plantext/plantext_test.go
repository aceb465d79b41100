package plantext

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/internal/text/linediff"
	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

func formatPlan(w Writer, changes ...*provisionrv1.Change) (out string) {
	for _, line := range w.Plan(changes).Lines() {
		out += line.Text + "\n"
	}
	return out
}

func TestTruncatedPlanSaysHowMuchIsOmitted(t *testing.T) {
	c := &provisionrv1.Change{Action: "update", Kind: "Pool", Name: "big", Fields: []*provisionrv1.FieldChange{
		{Path: "text", Diff: linediff.Unified("", strings.Repeat("x\n", 600)+"last line\n")},
		{Path: "wide", After: strings.Repeat("ä", 2000) + "last word"},
	}}
	for i := range 499 {
		c.Fields = append(c.Fields, &provisionrv1.FieldChange{Path: fmt.Sprint("field", i), After: "x"})
	}
	short, whole := formatPlan(Writer{}, c), formatPlan(Writer{Whole: true}, c)
	for hidden, count := range map[string]string{
		"+ last line": "and 101 more lines", "last word": "and 9 more characters", "field498": "and 1 more field",
	} {
		if strings.Contains(short, hidden) || !strings.Contains(short, count+" (--full shows all)") {
			t.Errorf("want %q in place of %q", count, hidden)
		}
		if !strings.Contains(whole, hidden) {
			t.Errorf("the whole plan lacks %q", hidden)
		}
	}
}

func TestPlanOfAnOlderServerIsFoldedAndEndsWithItsLosses(t *testing.T) {
	c := &provisionrv1.Change{Action: "update", Kind: "Pool", Name: "big", Provider: []string{"image debian-12"},
		Fields: []*provisionrv1.FieldChange{{Path: "spec.size", Before: "200", After: "20"}}}
	for i := 21; i <= 200; i++ {
		c.Losses = append(c.Losses, fmt.Sprintf("machine big-%d is deleted, with its disks", i))
		c.Machines = append(c.Machines, fmt.Sprintf("delete big-%d", i))
	}
	c.Losses = append(c.Losses, "ssh is open to everybody")
	other := &provisionrv1.Change{Action: "none", Kind: "Pool", Name: "db", Outlook: []string{"it expires"}}
	c.Interrupts = []string{"nothing on 20 machines"}
	want := `  pool db (unchanged)
  It expires.

~ pool big
    size: 200 -> 20

  This deletes big-[21-200].
  provider: image debian-12
  interrupts: nothing on 20 machines

! pool big: machines big-[21-200] are deleted, with their disks
! pool big: ssh is open to everybody

Plan: 1 pool to change. 180 machines to delete.
`
	if got := formatPlan(Writer{}, c, other); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	if !strings.Contains(formatPlan(Writer{Unfolded: true}, c), "Machine big-77 is deleted") {
		t.Error("the unfolded plan lacks a machine")
	}
}

func TestFoldKeepsWhatDiffers(t *testing.T) {
	for lines, want := range map[string]string{
		"replace a-1|create a-2|replace a-3|replace b-1":     "replace a-[1,3]|create a-2|replace b-1",
		"on debian-12, a-1 ends|on debian-12, a-2 ends":      "on debian-12, a-[1-2] ends",
		"a-1 loses 10.0.0.1|a-2 loses 10.0.0.2":              "a-1 loses 10.0.0.1|a-2 loses 10.0.0.2",
		"a-1 copies a-2|a-3 copies a-4":                      "a-1 copies a-2|a-3 copies a-4",
		"ports 80-90 open|ports 80-91 open":                  "ports 80-90 open|ports 80-91 open",
		"name eu-2-1.x of eu-2-1|name eu-2-2.x of eu-2-2":    "name eu-2-[1-2].x of eu-2-[1-2]",
		"machine a-1 is deleted, with its disks|another one": "machine a-1 is deleted, with its disks|another one",
	} {
		if got := strings.Join(Fold(strings.Split(lines, "|")), "|"); got != want {
			t.Errorf("%s: got %s, want %s", lines, got, want)
		}
	}
}

func TestFieldsShowEscapeCodesAndTrailingSpaces(t *testing.T) {
	got := Writer{}.Fields([]*provisionrv1.FieldChange{{Path: "a\x1b[2K", Before: "x", After: "x "}, {Path: "b", Before: "x", After: "\x1b[8mx"}})
	if want := []Line{{Text: `    a\x1b[2K: x -> "x "`}, {Text: `    b: x -> \x1b[8mx`}}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestDetailsNeedAFlagButLossesAndErrorsDoNot(t *testing.T) {
	c := &provisionrv1.Change{
		Action: "update", Moves: []string{"ROUTE"}, Provider: []string{"SUBNET"}, Losses: []string{"LOSS"}, Errors: []string{"ERROR"},
		Overview: &provisionrv1.Overview{Details: []string{"ROUTE", "LOSS", "ERROR"}},
	}
	brief, full := formatPlan(Writer{}, c), formatPlan(Writer{Details: true}, c)
	for word, inBrief := range map[string]bool{"ROUTE": false, "SUBNET": false, "LOSS": true, "ERROR": true} {
		if strings.Contains(brief, word) != inBrief || !strings.Contains(full, word) {
			t.Errorf("want %s in the full plan, and in the brief plan: %t\nbrief:\n%s\nfull:\n%s", word, inBrief, brief, full)
		}
	}
}
