package workflow

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// A printed plan escapes control characters, so that a script cannot hide text from an approver, and repeats all losses at its end.
func TestPlanEndsWithLossesAndHidesNothing(t *testing.T) {
	var out strings.Builder
	printPlan(&out, []*provisionrv1.StepPlan{{
		Name: "purge", User: "root", Waves: []*provisionrv1.PlannedWave{{Machines: []string{"db-1"}}},
		Actions: []*provisionrv1.PlannedAction{{Kind: "script", Text: "rm x\recho ok\n\x1b[2Kls\u202e\n", Environment: []string{"PARAM_a=1\n2"}}},
		Steps: []*provisionrv1.StepPlan{{
			Name: "shrink", Changes: []*provisionrv1.Change{{Action: "update", Kind: "Pool", Name: "db", Losses: []string{"db-2 is deleted"}}},
		}},
	}})
	const want = `
step purge, as root
  machines: db-1
  script
    | rm x\recho ok
    | \x1b[2Kls\u202e
    with PARAM_a=1\n2

  step shrink
    ~ pool db

    ! db-2 is deleted.

    Plan: 1 pool to change.

! step shrink: pool db: db-2 is deleted
`
	if diff := cmp.Diff(want, out.String()); diff != "" {
		t.Error(diff)
	}
}
