package preview

import (
	"fmt"
	"strings"
	"testing"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// In the output of `plan --machines`, the 199 machines with an identical diff share one entry. big-200 gets its own, although its diff
// differs only in an address.
func TestMachinesWithEqualDifferencesAreFolded(t *testing.T) {
	var plans []*provisionrv1.MachinePlan
	for i := range 200 {
		plans = append(plans, &provisionrv1.MachinePlan{
			Machine: fmt.Sprint("big-", i+1), Checked: 9, Resources: []*provisionrv1.ResourcePlan{{Resource: "file//etc/hosts", Diff: "+10.0.0.1"}},
		})
	}
	plans[199].Resources[0].Diff = "+10.0.0.2"
	var out strings.Builder
	Text{}.Machines(&out, plans)
	want := `~ machine big-[1-199]: 1 of 9 resources would change
    file//etc/hosts
      +10.0.0.1
~ machine big-200: 1 of 9 resources would change
    file//etc/hosts
      +10.0.0.2
machines: 200 would change, 0 as they are, 0 not compared
`
	if out.String() != want {
		t.Errorf("got\n%swant\n%s", &out, want)
	}
}
